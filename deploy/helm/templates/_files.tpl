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
