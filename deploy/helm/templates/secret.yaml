{{- $name := include "firemq.name" . }}
{{- if not .Values.auth.existingSecret }}
{{- $live := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if not $live }}
{{- /*
Without a connection, every lookup is empty and every render would have a new cluster secret. The
second lookup covers --create-namespace, and is not reached by users confined to their namespace.
*/}}
{{- if not (or (lookup "v1" "ServiceAccount" .Release.Namespace "default") (lookup "v1" "Namespace" "" "kube-system")) }}
{{- fail "cannot keep a generated Secret without a connection to Kubernetes: create a Secret and set auth.existingSecret" }}
{{- end }}
{{- if .Release.IsUpgrade }}
{{- fail (printf "the Secret %s is missing, and a new one would not match the running pods: restore it, or set auth.existingSecret" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  annotations:
    # A hook is not part of a revision, so upgrades, rollbacks and "helm uninstall" leave it alone.
    helm.sh/hook: pre-install
data:
  username: {{ b64enc "admin" }}
  password: {{ randAlphaNum 32 | b64enc }}
  cluster-secret: {{ randAlphaNum 64 | b64enc }}
{{- else if and .Values.partition (not .Values.sharedConfig) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $live) }}
{{- /*
Earlier charts have the Secret in their revisions, and Helm 3 can roll back to those only from a revision
that has it too. A staged upgrade therefore keeps it while the first pod is that of such a chart.
*/}}
{{- if dig "metadata" "annotations" "checksum/config" "" (lookup "v1" "Pod" .Release.Namespace (printf "%s-0" $name)) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- toYaml $live.data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
