{{/* Values that earlier charts lack are in parentheses, because --reuse-values omits their defaults. */}}

{{/* The variables with which the broker and a restore reach the object store. */}}
{{- define "firemq.bucketAccess" -}}
{{- with (.Values.bucket).endpoint }}
- {name: FIREMQ_BUCKET_ENDPOINT, value: {{ quote . }}}
{{- end }}
{{- with (.Values.bucket).region }}
- {name: FIREMQ_BUCKET_REGION, value: {{ quote . }}}
{{- end }}
{{- with (.Values.bucket).kmsKey }}
- {name: FIREMQ_BUCKET_KMS_KEY, value: {{ quote . }}}
{{- end }}
{{- if (.Values.bucket).caSecret }}
- {name: FIREMQ_BUCKET_CA_FILE, value: /run/bucket/ca.crt}
{{- end }}
{{- if (.Values.bucket).role }}
- {name: FIREMQ_BUCKET_CREDENTIALS, value: role}
{{- end }}
{{- with (.Values.bucket).existingSecret }}
- name: FIREMQ_BUCKET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: access-key}}
- name: FIREMQ_BUCKET_SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: secret-key}}
{{- end }}
{{- end }}

{{/* The service account of the pods that use the bucket's role. */}}
{{- define "firemq.bucketAccount" -}}
{{ .Values.bucket.existingServiceAccount | default (include "firemq.name" .) | quote }}
{{- end }}

{{/* The container that restores from a bucket, in the restore job or as an init container. */}}
{{- define "firemq.bucketRestore" -}}
{{- $restore := .Values.restore -}}
- name: restore
  {{- include "firemq.container" . | nindent 2 }}
  args:
    - restore
    - {{ quote $restore.url }}
    - --data=/data/firemq
    {{- if $restore.ifEmpty }}
    - --if-empty
    {{- end }}
    {{- if $restore.takeOver }}
    - --take-over
    {{- end }}
    {{- if $restore.discardOffloaded }}
    - --discard-offloaded
    {{- end }}
    {{- with $restore.at }}
    - --at={{ . }}
    {{- end }}
    {{- with $restore.writer }}
    - --writer={{ . }}
    {{- end }}
  {{- /* extraEnv can name a proxy. Its other settings may be invalid without the broker's files. */}}
  {{- $env := include "firemq.bucketAccess" . | fromYamlArray }}
  {{- range .Values.extraEnv }}
  {{- if or (hasPrefix "FIREMQ_BUCKET_" .name) (not (regexMatch "^(FIREMQ|RABBITMQ)_" .name)) }}
  {{- $env = append $env . }}
  {{- end }}
  {{- end }}
  {{- with $env }}
  env:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  resources:
    {{- toYaml .Values.resources | nindent 4 }}
  volumeMounts:
    - {name: data, mountPath: /data}
    {{- if (.Values.bucket).caSecret }}
    - {name: bucket-ca, mountPath: /run/bucket, readOnly: true}
    {{- end }}
    {{- with .Values.extraVolumeMounts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
