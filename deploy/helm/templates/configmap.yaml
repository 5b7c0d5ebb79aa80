apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "firemq.name" . }}-config
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
data:
  {{- if eq .Values.mode "cluster" }}
  cluster-size: {{ quote .Values.replicas }}
  {{- end }}
  {{- include "firemq.files" . | nindent 2 }}
