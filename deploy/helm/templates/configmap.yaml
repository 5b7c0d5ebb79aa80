{{- $name := include "firemq.name" . }}
{{- $live := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-config" $name) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-config
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
data:
  {{- if eq .Values.mode "cluster" }}
  cluster-size: {{ quote .Values.replicas }}
  {{- end }}
  {{- /* Without a connection to Kubernetes, pods of an earlier chart may need the files. */}}
  {{- if or .Values.sharedConfig (not $live) }}
  {{- include "firemq.files" . | nindent 2 }}
  {{- else if include "firemq.sharedConfigInUse" . }}
  {{- range $file, $text := omit ($live.data | default dict) "cluster-size" }}
  {{ $file }}: {{ toJson $text }}
  {{- end }}
  {{- end }}
