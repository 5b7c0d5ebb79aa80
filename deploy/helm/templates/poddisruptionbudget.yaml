{{- if eq .Values.mode "cluster" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "firemq.name" . }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "firemq.selector" . | nindent 6 }}
{{- end }}
