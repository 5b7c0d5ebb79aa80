apiVersion: v1
kind: Service
metadata:
  name: {{ include "firemq.name" . }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if .Values.service.single }}
  clusterIP: None
  {{- end }}
  selector:
    {{- include "firemq.selector" . | nindent 4 }}
  ports:
    {{- range $name, $listener := include "firemq.listeners" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $listener.port }}}
    {{- end }}
