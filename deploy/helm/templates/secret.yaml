{{- if not .Values.auth.existingSecret }}
{{- $name := include "firemq.name" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if not $data }}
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
{{- $data = dict "username" (b64enc "admin") "password" (randAlphaNum 32 | b64enc) "cluster-secret" (randAlphaNum 64 | b64enc) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # the volumes, which have this password, also outlive the release
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
