{{- if or .Values.restore.archive (and .Values.restore.url (not .Values.restore.ifEmpty)) }}
{{- $name := include "firemq.name" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0 # the StatefulSet uses an existing claim of this name
  labels:
    {{- include "firemq.selector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  {{- include "firemq.claimSpec" .Values.persistence | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-restore # must not match the broker's selector
    spec:
      {{- include "firemq.pod" . | nindent 6 }}
      restartPolicy: Never
      {{- if .Values.restore.url }}
      {{- if (.Values.bucket).role }}
      serviceAccountName: {{ include "firemq.bucketAccount" . }}
      {{- end }}
      containers:
        {{- include "firemq.bucketRestore" . | nindent 8 }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        {{- with (.Values.bucket).caSecret }}
        - name: bucket-ca
          secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- else }}
      containers:
        - name: restore
          {{- include "firemq.container" . | nindent 10 }}
          args: [restore, "/backup/{{ .Values.restore.archive }}", --data, /data/firemq]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /backup, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        - name: backup
          persistentVolumeClaim: {claimName: {{ include "firemq.backupClaim" . | quote }}}
      {{- end }}
{{- end }}
