{{- if .Values.backup.enabled }}
{{- $name := include "firemq.name" . }}
{{- $secret := .Values.backup.existingSecret | default (include "firemq.secret" .) }}
{{- $tls := not .Values.listeners.http }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ .Values.stopped }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3 # a leader change fails a backup
      activeDeadlineSeconds: {{ int .Values.backup.timeoutSeconds }}
      template:
        metadata:
          labels:
            app.kubernetes.io/name: {{ $name }}-backup # must not match the broker's selector
        spec:
          {{- include "firemq.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "firemq.container" . | nindent 14 }}
              args: [ctl, backup, /backup/backup.tar, --keep, "{{ .Values.backup.keep }}"]
              env:
                - name: POD_NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - name: FIREMQ_HTTP_URL
                  value: {{ ternary "https" "http" $tls }}://{{ $name }}.$(POD_NAMESPACE).svc:{{ ternary 15671 15672 $tls }}
                - name: FIREMQ_USER
                  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: username}}
                - name: FIREMQ_PASS
                  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: password}}
                {{- if $tls }}
                - {name: SSL_CERT_DIR, value: /run/ca}
                {{- end }}
              resources:
                {{- toYaml .Values.backup.resources | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- if $tls }}
                - {name: ca, mountPath: /run/ca, readOnly: true}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: {{ include "firemq.backupClaim" . | quote }}}
            {{- if $tls }}
            - name: ca
              secret:
                secretName: {{ quote .Values.tls.existingSecret }}
                items: [{key: ca.crt, path: ca.crt}]
                optional: true # a public certificate needs no CA
            {{- end }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "firemq.backupClaim" . }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  {{- include "firemq.claimSpec" .Values.backup | nindent 2 }}
{{- end }}
{{- end }}
