{{- if .Values.external.listeners }}
{{- $name := include "firemq.name" . }}
{{- $listeners := include "firemq.listeners" . | fromYaml }}
{{- $perPod := contains "{pod}" .Values.external.host }}
{{- range $ordinal := until (ternary (int .Values.replicas) 1 $perPod) }}
{{- $target := ternary (printf "%s-%d" $name $ordinal) $name $perPod }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $target }}-external
  labels:
    {{- include "firemq.labels" $ | nindent 4 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{pod}" $target $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local # keeps the client's address, by which failed logins are throttled
  {{- with $.Values.external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "firemq.selector" $ | nindent 4 }}
    {{- if $perPod }}
    statefulset.kubernetes.io/pod-name: {{ $target }}
    {{- end }}
  ports:
    {{- range $.Values.external.listeners }}
    - {name: {{ . }}, port: {{ (get $listeners .).port }}}
    {{- end }}
{{- end }}
{{- end }}
