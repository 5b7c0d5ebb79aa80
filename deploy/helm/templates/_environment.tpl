{{/* The host that clients of one listener are told to use. Takes a list of the root and the listener. */}}
{{- define "firemq.advertisedHost" -}}
{{- $root := first . -}}
{{- if has (last .) $root.Values.external.listeners -}}
{{ replace "{pod}" "$(POD_NAME)" $root.Values.external.host }}
{{- else -}}
$(POD_NAME).{{ include "firemq.podService" $root }}.$(POD_NAMESPACE).svc
{{- end -}}
{{- end }}

{{/* The settings that must match the other objects. Variables take precedence over the files. */}}
{{- define "firemq.environment" -}}
{{- $listeners := include "firemq.listeners" . | fromYaml -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- {name: FIREMQ_DATA, value: /data/firemq} # the volume's root belongs to root
- {name: FIREMQ_CONFIG, value: /etc/firemq/firemq.toml}
{{- if .Values.rabbitmqConf }}
- {name: RABBITMQ_CONFIG_FILE, value: /etc/firemq/rabbitmq.conf}
{{- end }}
{{- if .Values.advancedConfig }}
- {name: RABBITMQ_ADVANCED_CONFIG_FILE, value: /etc/firemq/advanced.config}
{{- end }}
- name: FIREMQ_DEFAULT_USER
  valueFrom: {secretKeyRef: {name: {{ include "firemq.secret" . | quote }}, key: username}}
- name: FIREMQ_DEFAULT_PASS
  valueFrom: {secretKeyRef: {name: {{ include "firemq.secret" . | quote }}, key: password}}
- {name: FIREMQ_LOOPBACK_USERS, value: {{ join "," .Values.auth.loopbackUsers | quote }}}
{{- if eq .Values.mode "cluster" }}
- name: FIREMQ_NODE_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- {name: FIREMQ_CLUSTER_LISTEN, value: ":25672"}
- {name: FIREMQ_CLUSTER_SECRET_FILE, value: /run/cluster/secret}
- {name: FIREMQ_CLUSTER_SERVICE, value: "{{ include "firemq.podService" . }}.$(POD_NAMESPACE).svc"}
- name: FIREMQ_CLUSTER_SIZE # in the ConfigMap, so that scaling restarts no pod
  valueFrom: {configMapKeyRef: {name: {{ include "firemq.name" . }}-config, key: cluster-size}}
{{- end }}
{{- range $name, $listener := .Files.Get "files/listeners.yaml" | fromYaml }}
{{- if hasKey $listeners $name }}
- {name: {{ $listener.variable }}, value: "{{ $listener.port }}"}
{{- else if has $name (list "amqp" "amqps" "fmq1" "fmq1s" "http") }}
{{- /* The broker opens only these listeners by default. */}}
- {name: {{ $listener.variable }}, value: "off"}
{{- end }}
{{- end }}
- {name: FIREMQ_METRICS, value: "15692"} # also serves the probes
- {name: FIREMQ_METRICS_AUTH, value: {{ ternary "management" "all" .Values.metrics.enabled }}}
{{- if $listeners.stream }}
- {name: FIREMQ_STREAM_HOST, value: {{ include "firemq.advertisedHost" (list . "stream") | quote }}}
{{- end }}
{{- if $listeners.streams }}
- {name: FIREMQ_STREAM_TLS_HOST, value: {{ include "firemq.advertisedHost" (list . "streams") | quote }}}
{{- end }}
{{- with $listeners.kafka }}
- {name: FIREMQ_KAFKA_ADVERTISED, value: "{{ include "firemq.advertisedHost" (list $ "kafka") }}:{{ .port }}"}
{{- end }}
{{- with $listeners.kafkas }}
- {name: FIREMQ_KAFKA_TLS_ADVERTISED, value: "{{ include "firemq.advertisedHost" (list $ "kafkas") }}:{{ .port }}"}
{{- end }}
{{- if .Values.tls.existingSecret }}
- {name: FIREMQ_TLS_CERT, value: /run/tls/tls.crt}
- {name: FIREMQ_TLS_KEY, value: /run/tls/tls.key}
{{- end }}
{{- if .Values.tls.clientCASecret }}
- {name: FIREMQ_TLS_CLIENT_CA, value: /run/tls/client-ca.crt}
{{- end }}
{{- if or .Values.definitions.existingSecret .Values.definitions.existingConfigMap }}
- {name: FIREMQ_IMPORT, value: /run/definitions/definitions.json}
{{- end }}
{{- with (.Values.bucket).url }}
- {name: FIREMQ_BUCKET, value: {{ quote . }}}
{{- with $.Values.bucket.interval }}
- {name: FIREMQ_BUCKET_INTERVAL, value: {{ quote . }}}
{{- end }}
{{- with $.Values.bucket.cache }}
- {name: FIREMQ_BUCKET_CACHE, value: {{ quote . }}}
{{- end }}
{{- with $.Values.bucket.keep }}
- {name: FIREMQ_BUCKET_KEEP, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- include "firemq.bucketAccess" . }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}
