{{- if (.Values.maintenance).command }}
{{- $name := include "firemq.name" . }}
{{- $pod := .Values.maintenance.pod | default "" }}
{{- if not (regexMatch (printf "^%s-[0-8]$" $name) $pod) }}
{{- fail (printf "maintenance.command needs a volume: set maintenance.pod to a name such as %s-0" $name) }}
{{- end }}
{{- if or (not .Values.stopped) (lookup "v1" "Pod" .Release.Namespace $pod) }}
{{- fail "maintenance needs stopped brokers: set stopped to true and wait until the pods are gone, or clear maintenance.command" }}
{{- end }}
{{- if and (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s" $pod))) }}
{{- fail (printf "the claim data-%s does not exist: correct maintenance.pod" $pod) }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-maintenance
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade # a rollback must not repeat the command
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600 # its pod keeps the claim from being deleted
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-maintenance # must not match the broker's selector
    spec:
      {{- include "firemq.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: maintenance
          {{- include "firemq.container" . | nindent 10 }}
          args: {{ concat (splitList " " .Values.maintenance.command) (list "--data" "/data/firemq") | toJson }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $pod }}}
{{- end }}
