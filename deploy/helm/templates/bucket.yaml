{{- /* Checks the values of continuous backup, and creates the service account for its role. */}}
{{- $name := include "firemq.name" . }}
{{- $bucket := .Values.bucket | default dict }}
{{- $restore := .Values.restore }}
{{- $url := $bucket.url | default "" | trimSuffix "/" }}
{{- $source := $restore.url | default "" | trimSuffix "/" }}
{{- $s3 := or (hasPrefix "s3:" $url) (hasPrefix "s3:" $source) }}

{{- range $key, $value := $bucket }}
{{- if and $value (not (or $url $source)) }}
{{- fail (printf "bucket.%s has no effect: set bucket.url, or clear it" $key) }}
{{- end }}
{{- if and $value (or (hasPrefix "file:" $url) (hasPrefix "file:" $source)) (not (has $key (list "url" "interval" "keep"))) }}
{{- fail (printf "bucket.%s applies only to s3:// URLs: clear it" $key) }}
{{- end }}
{{- end }}
{{- if and $s3 (eq (empty $bucket.existingSecret) (empty $bucket.role)) }}
{{- fail "the bucket needs one source of credentials: set either bucket.existingSecret or bucket.role" }}
{{- end }}
{{- if and (or $bucket.existingServiceAccount $bucket.serviceAccountAnnotations) (not $bucket.role) }}
{{- fail "the bucket uses a service account only for a role: set bucket.role to true" }}
{{- end }}
{{- if and $bucket.existingServiceAccount $bucket.serviceAccountAnnotations }}
{{- fail "the chart cannot annotate bucket.existingServiceAccount: clear bucket.serviceAccountAnnotations" }}
{{- end }}

{{- range $key, $value := omit $restore "archive" }}
{{- if and $value (not $source) }}
{{- fail (printf "restore.%s has no effect: set restore.url, or clear it" $key) }}
{{- end }}
{{- end }}
{{- if $source }}
{{- if $restore.archive }}
{{- fail "restore has two sources: set either archive or url" }}
{{- end }}
{{- if and $restore.takeOver (ne $source $url) }}
{{- fail "restore.takeOver would take the bucket from its broker without continuing the backup: set bucket.url to restore.url, or clear restore.takeOver for a drill" }}
{{- end }}
{{- if and (not $restore.takeOver) (eq $source $url) }}
{{- fail "the restored broker would not be backed up: set restore.takeOver to true after a disaster, or clear bucket.url for a drill" }}
{{- end }}
{{- if and (not $restore.takeOver) (not (hasKey (.Values.config.network | default dict) "no_links")) }}
{{- fail "a restored copy would run the original's shovels and federation links: set config.network.no_links to true, or to false to run them" }}
{{- end }}
{{- /* A pod cannot tell the loss of its own volume from the loss of all volumes. */}}
{{- if and $restore.ifEmpty (eq .Values.mode "cluster") }}
{{- fail "restore.ifEmpty needs mode standalone, because an empty cluster pod must copy from its peers: clear it, and restore a cluster with stopped set to true" }}
{{- end }}
{{- if not (or $restore.ifEmpty .Values.stopped) }}
{{- fail "a restore needs stopped brokers: set stopped to true, or clear restore.url" }}
{{- end }}
{{- range untilStep 1 (int .Values.replicas) 1 }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "a restore starts a new cluster, but the claim %s of the old one exists: recover from that volume, or delete the claims of all pods" $claim) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and $bucket.role (not $bucket.existingServiceAccount) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  {{- with $bucket.serviceAccountAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
