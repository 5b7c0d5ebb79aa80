{{- /*
A rollback renders no template, so only a hook can refuse it. Kinds are among the capabilities only with
a connection to Kubernetes, which keeps the hook out of rendered manifests.
*/}}
{{- if and (.Capabilities.APIVersions.Has "batch/v1/Job") (not .Values.service.single) }}
{{- $name := include "firemq.name" . }}
{{- $current := dig "data" "cluster-size" "0" (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-config" $name)) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-scale-down
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if gt (int $current) (int .Values.replicas) }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-check-scale-down # must not match the broker's selector
    spec:
      {{- include "firemq.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "firemq.container" . | nindent 10 }}
          args:
            - cluster
            - check-scale-down
            - --cluster-secret-file=/run/cluster/secret
            - --from=$(CURRENT_SIZE)
            {{- range until (int .Values.replicas) }}
            - {{ $name }}-{{ . }}={{ $name }}-{{ . }}.{{ include "firemq.podService" $ }}.{{ $.Release.Namespace }}.svc:25672
            {{- end }}
          env:
            - name: CURRENT_SIZE # the hook runs before the ConfigMap changes
              valueFrom: {configMapKeyRef: {name: {{ $name }}-config, key: cluster-size, optional: true}}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: cluster-secret, mountPath: /run/cluster, readOnly: true}
      volumes:
        - name: cluster-secret
          secret:
            secretName: {{ include "firemq.secret" . | quote }}
            items: [{key: cluster-secret, path: secret}]
            optional: true # a standalone broker needs none
{{- end }}
