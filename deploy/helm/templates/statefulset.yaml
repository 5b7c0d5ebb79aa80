{{- $cluster := eq .Values.mode "cluster" }}
{{- $definitions := or .Values.definitions.existingSecret .Values.definitions.existingConfigMap }}
{{- $files := include "firemq.files" . | fromYaml }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "firemq.name" . }}
  labels:
    {{- include "firemq.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "firemq.podService" . }}
  replicas: {{ ternary 0 .Values.replicas .Values.stopped }}
  {{- if not .Values.service.single }}
  podManagementPolicy: Parallel # a cluster forms only when all of its pods run
  {{- end }}
  {{- if $cluster }}
  minReadySeconds: 15
  {{- end }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: {{ int .Values.partition }}}
  selector:
    matchLabels:
      {{- include "firemq.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "firemq.labels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- if .Values.sharedConfig }}
        checksum/config: {{ include "firemq.files" . | sha256sum | quote }}
        {{- else }}
        {{- /* The files are part of the revision, so a pod keeps them until the rollout replaces it. */}}
        {{- range $file, $text := $files }}
        config/{{ $file }}: {{ toJson $text }}
        {{- end }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "firemq.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add 30 (ternary .Values.preStopTimeoutSeconds 0 $cluster) }}
      {{- if $cluster }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "firemq.selector" . | fromYaml)) }}
          {{- if eq .Values.spread.nodes "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .Values.spread.zones "required") }}
          labelSelector:
            matchLabels:
              {{- include "firemq.selector" . | nindent 14 }}
      {{- end }}
      {{- if (.Values.bucket).role }}
      serviceAccountName: {{ include "firemq.bucketAccount" . }}
      {{- end }}
      {{- if .Values.restore.ifEmpty }}
      initContainers:
        {{- include "firemq.bucketRestore" . | nindent 8 }}
      {{- end }}
      containers:
        - name: firemq
          {{- include "firemq.container" . | nindent 10 }}
          env:
            {{- include "firemq.environment" . | nindent 12 }}
          ports:
            {{- range $name, $listener := include "firemq.listeners" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $listener.port }}}
            {{- end }}
            - {name: metrics, containerPort: 15692}
            {{- if $cluster }}
            - {name: peer, containerPort: 25672}
            {{- end }}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ div (add1 .Values.startupTimeoutSeconds) 2 }}
          readinessProbe:
            httpGet: {path: "/healthz?ready", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe: # passes without a leader and during alarms, which a restart would not fix
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          {{- if $cluster }}
          lifecycle:
            preStop: # wait until the other nodes have an up-to-date majority
              exec:
                command: [firemq, cluster, await-stop, --timeout, "{{ int .Values.preStopTimeoutSeconds }}s"]
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/firemq, readOnly: true}
            {{- if $cluster }}
            - {name: cluster-secret, mountPath: /run/cluster, readOnly: true}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /run/tls, readOnly: true}
            {{- end }}
            {{- if $definitions }}
            - {name: definitions, mountPath: /run/definitions, readOnly: true}
            {{- end }}
            {{- if (.Values.bucket).caSecret }}
            - {name: bucket-ca, mountPath: /run/bucket, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          {{- if .Values.sharedConfig }}
          configMap: {name: {{ include "firemq.name" . }}-config}
          {{- else }}
          downwardAPI:
            items:
              {{- range $file, $_ := $files }}
              - {path: {{ $file }}, fieldRef: {fieldPath: "metadata.annotations['config/{{ $file }}']"}}
              {{- end }}
          {{- end }}
        {{- if $cluster }}
        - name: cluster-secret
          secret:
            secretName: {{ include "firemq.secret" . | quote }}
            items: [{key: cluster-secret, path: secret}]
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          projected:
            sources:
              - secret:
                  name: {{ quote . }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              {{- with $.Values.tls.clientCASecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: ca.crt, path: client-ca.crt}]
              {{- end }}
        {{- end }}
        {{- if $definitions }}
        - name: definitions
          projected:
            sources:
              - {{ if .Values.definitions.existingSecret }}secret{{ else }}configMap{{ end }}:
                  name: {{ quote $definitions }}
                  items: [{key: {{ quote .Values.definitions.key }}, path: definitions.json}]
        {{- end }}
        {{- with (.Values.bucket).caSecret }}
        - name: bucket-ca
          secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "firemq.claimSpec" .Values.persistence | nindent 8 }}
