{{/* The configuration files, as entries of a ConfigMap. */}}
{{- define "firemq.files" -}}
firemq.toml: |
  # Generated from the chart's value "config".
  {{- range $section, $settings := .Values.config }}
  [{{ $section }}]
  {{- range $key, $value := $settings }}
  {{- /* JSON values are valid TOML, and toToml would write integers as floats. */}}
  {{ $key }} = {{ toJson $value }}
  {{- end }}
  {{- end }}
{{- with .Values.rabbitmqConf }}
rabbitmq.conf: {{ toJson . }}
{{- end }}
{{- with .Values.advancedConfig }}
advanced.config: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Is not empty while a pod reads its files from the ConfigMap, or could be created to do so. */}}
{{- define "firemq.sharedConfigInUse" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "firemq.name" .) -}}
{{- $shared := not (dig "spec" "template" "metadata" "annotations" "config/firemq.toml" "" $set) -}}
{{- $rolling := ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) -}}
{{- if or $shared $rolling }}true{{ end -}}
{{- end }}
