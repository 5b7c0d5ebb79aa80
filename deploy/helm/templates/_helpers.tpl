{{/* The limit leaves room for suffixes: a CronJob's name has at most 52 characters. */}}
{{- define "firemq.name" -}}
{{- $name := ternary .Release.Name (printf "%s-firemq" .Release.Name) (contains "firemq" .Release.Name) -}}
{{- if gt (len $name) 45 -}}
{{- fail (printf "the name %s is longer than 45 characters: use a shorter release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* Selectors are immutable, and the plain manifests were released with this single label. */}}
{{- define "firemq.selector" -}}
app.kubernetes.io/name: {{ include "firemq.name" . }}
{{- end }}

{{- define "firemq.labels" -}}
{{ include "firemq.selector" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The Service that gives each pod a DNS name. */}}
{{- define "firemq.podService" -}}
{{ include "firemq.name" . }}{{ if not .Values.service.single }}-peers{{ end }}
{{- end }}

{{- define "firemq.secret" -}}
{{ .Values.auth.existingSecret | default (include "firemq.name" .) }}
{{- end }}

{{- define "firemq.backupClaim" -}}
{{ .Values.backup.existingClaim | default (printf "%s-backup" (include "firemq.name" .)) }}
{{- end }}

{{/* The entries of files/listeners.yaml that are enabled. */}}
{{- define "firemq.listeners" -}}
{{- $enabled := dict -}}
{{- range $name, $listener := .Files.Get "files/listeners.yaml" | fromYaml -}}
{{- if get $.Values.listeners $name -}}
{{- $_ := set $enabled $name $listener -}}
{{- end -}}
{{- end -}}
{{- toYaml $enabled -}}
{{- end }}

{{/* Takes values with size and storageClass. */}}
{{- define "firemq.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}

{{/* The fields that the pods of the broker and of the jobs share. */}}
{{- define "firemq.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false # their FIREMQ_* variables would look like settings
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "firemq.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default (printf "v%s" .Chart.AppVersion) }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
