{{- if .Values.networkPolicy.enabled }}
{{- $listeners := include "firemq.listeners" . | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "firemq.name" . }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "firemq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range $listeners }}
        - port: {{ .port }}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if eq .Values.mode "cluster" }}
    - ports:
        - port: 25672
      from:
        - podSelector:
            matchLabels:
              {{- include "firemq.selector" . | nindent 14 }}
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "firemq.name" . }}-check-scale-down
    {{- end }}
    {{- with .Values.external.listeners }}
    {{- /* The load balancer applies external.sourceRanges, and may replace the client's address. */}}
    - ports:
        {{- range . }}
        - port: {{ (get $listeners .).port }}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.metrics }}
    - ports:
        - port: 15692
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- if .Values.backup.enabled }}
    - ports:
        - port: {{ (or $listeners.http $listeners.https).port }}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "firemq.name" . }}-backup
    {{- end }}
{{- end }}
