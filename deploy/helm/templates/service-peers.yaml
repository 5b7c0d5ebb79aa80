{{- if not .Values.service.single }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "firemq.podService" . }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must resolve each other before any is ready
  selector:
    {{- include "firemq.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 25672}
{{- end }}
