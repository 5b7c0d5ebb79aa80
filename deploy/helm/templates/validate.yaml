{{- /* Refuses combinations of values that would not work or would have no effect. */}}
{{- $v := .Values }}
{{- $listeners := include "firemq.listeners" . | fromYaml }}

{{- if and (eq $v.mode "standalone") (gt (int $v.replicas) 1) }}
{{- fail "standalone pods would be independent brokers: set replicas to 1, or mode to cluster" }}
{{- end }}
{{- if and $v.service.single (or (ne $v.mode "standalone") (ne $v.service.type "ClusterIP")) }}
{{- fail "service.single needs mode standalone and service.type ClusterIP" }}
{{- end }}
{{- if not $listeners }}
{{- fail "no listener is enabled: enable one in listeners" }}
{{- end }}

{{- $tls := false }}
{{- range $name, $listener := $listeners }}
{{- if and $listener.tls (not $v.tls.existingSecret) }}
{{- fail (printf "listeners.%s needs a certificate: set tls.existingSecret" $name) }}
{{- end }}
{{- $tls = or $tls $listener.tls }}
{{- end }}
{{- if and (or $v.tls.existingSecret $v.tls.clientCASecret) (not $tls) }}
{{- fail "no listener uses the values in tls: enable one, such as listeners.amqps" }}
{{- end }}

{{- if and $v.definitions.existingSecret $v.definitions.existingConfigMap }}
{{- fail "definitions has two sources: set either existingSecret or existingConfigMap" }}
{{- end }}

{{- $advertised := false }}
{{- range $v.external.listeners }}
{{- if not (hasKey $listeners .) }}
{{- fail (printf "external.listeners names a disabled listener: set listeners.%s to true" .) }}
{{- end }}
{{- $advertised = or $advertised (hasPrefix "kafka" .) (hasPrefix "stream" .) }}
{{- end }}
{{- if and $advertised (not $v.external.host) }}
{{- fail "external stream and Kafka clients need an advertised address: set external.host" }}
{{- end }}
{{- if and $v.external.host (not $advertised) }}
{{- fail "external.host applies only to stream and Kafka listeners: add one to external.listeners" }}
{{- end }}
{{- if and (or $v.external.annotations $v.external.sourceRanges) (not $v.external.listeners) }}
{{- fail "external.annotations and external.sourceRanges apply only to external listeners: set external.listeners" }}
{{- end }}

{{- if and $v.metrics.podMonitor.enabled (not (or $v.metrics.enabled $v.metrics.podMonitor.existingSecret)) }}
{{- fail "metrics.podMonitor needs metrics.enabled, or a login in metrics.podMonitor.existingSecret" }}
{{- end }}
{{- if and $v.metrics.podMonitor.existingSecret (or $v.metrics.enabled (not $v.metrics.podMonitor.enabled)) }}
{{- fail "metrics.podMonitor.existingSecret needs metrics.podMonitor.enabled, and metrics.enabled set to false so that the port requires a login" }}
{{- end }}
{{- if and $v.metrics.prometheusRule.enabled (not $v.metrics.podMonitor.enabled) }}
{{- fail "the alert rules select the PodMonitor's job: set metrics.podMonitor.enabled" }}
{{- end }}
{{- if and (or $v.metrics.enabled $v.metrics.podMonitor.enabled) $v.networkPolicy.enabled (not $v.networkPolicy.metrics) }}
{{- fail "the network policy would block every scrape: name Prometheus in networkPolicy.metrics" }}
{{- end }}
{{- if and (or $v.networkPolicy.clients $v.networkPolicy.metrics) (not $v.networkPolicy.enabled) }}
{{- fail "networkPolicy.clients and networkPolicy.metrics need networkPolicy.enabled" }}
{{- end }}

{{- if and $v.backup.enabled (not $listeners.http) }}
{{- if not $listeners.https }}
{{- fail "the backup job uses the HTTP API: enable listeners.http or listeners.https" }}
{{- end }}
{{- if and $v.tls.clientCASecret (eq (dig "tls" "https_client_auth" "require" $v.config) "require") }}
{{- fail "the backup job has no client certificate: set config.tls.https_client_auth to optional" }}
{{- end }}
{{- end }}
{{- if and $v.backup.enabled (eq (dig "oauth" "http_passwords" true $v.config | toString) "false") }}
{{- fail "the backup job logs in with a password: remove config.oauth.http_passwords" }}
{{- end }}
{{- if and $v.restore.archive (not $v.stopped) }}
{{- fail "a restore needs stopped brokers: set stopped to true, or clear restore.archive" }}
{{- end }}
{{- if and (not $v.sharedConfig) (gt (len (include "firemq.files" .)) 200000) }}
{{- fail "the configuration is too large for a pod's annotations: set sharedConfig to true" }}
{{- end }}

{{- $memory := dig "limits" "memory" "" $v.config | toString }}
{{- if and $memory (dig "limits" "memory" "" $v.resources) (not (hasSuffix "%" $memory)) }}
{{- fail "config.limits.memory must stay below the container's limit: use a percentage such as 70%, and set the size in resources" }}
{{- end }}

{{- /* The chart's variables would override these keys, or its Services would not match them. */}}
{{- $managed := dict
  "users\\.default_(user|pass)|cluster\\.(secret_file|cookie)" "auth.existingSecret"
  "users\\.loopback_users" "auth.loopbackUsers"
  "cluster\\.(node_name|listen|peers|service|size|first_ordinal)" "mode and replicas"
  "storage\\.(data|ephemeral)" "persistence"
  "bucket\\.\\w+" "bucket"
  "storage\\.import" "definitions"
  "tls\\.(cert|key|client_ca)" "tls"
  "metrics\\.auth|listeners\\.metrics(_tls)?" "metrics"
  "stream\\.advertised_\\w+|kafka\\.(tls_)?advertised" "external.host"
  "listeners\\.((web_)?(amqp|fire|http|mqtt|stomp)s?|(stream|kafka)(_tls)?|admin_socket|extra)" "listeners" }}
{{- range $section, $settings := $v.config }}
{{- range $key, $_ := $settings }}
{{- $name := printf "%s.%s" $section $key }}
{{- range $keys, $value := $managed }}
{{- if regexMatch (printf "^(%s)$" $keys) $name }}
{{- fail (printf "config sets %s, which the chart manages: remove it and use %s" $name $value) }}
{{- end }}
{{- end }}
{{- if regexMatch "(pass|password|secret)$" $key }}
{{- fail (printf "config.%s would be stored outside of a Secret: pass it from a Secret in extraEnv" $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $replaced := dict
  "default_user|default_pass" "auth.existingSecret"
  "loopback_users" "auth.loopbackUsers"
  "cluster_formation" "mode and replicas"
  "load_definitions|management\\.load_definitions|definitions\\.local" "definitions"
  "ssl_options\\.(certfile|keyfile|cacertfile)" "tls"
  "stream\\.advertised_\\w+" "external.host"
  "(\\w+\\.)?listeners|\\w+\\.(tcp|ssl|listener)\\.(port|ip)" "listeners" }}
{{- if dig "limits" "memory" "" $v.config }}
{{- $_ := set $replaced "vm_memory_high_watermark" "config.limits.memory" }}
{{- end }}
{{- range $keys, $value := $replaced }}
{{- with regexFind (printf "(?m)^[ \\t]*(%s)\\b" $keys) $v.rabbitmqConf }}
{{- fail (printf "rabbitmqConf sets %s, which the chart manages: remove it and use %s" (trim .) $value) }}
{{- end }}
{{- end }}

{{- with regexFind "(?m)^[ \\t]*[\\w.]*(pass|password|secret)[ \\t]*=[ \\t]*[^$\\s]" $v.rabbitmqConf }}
{{- fail (printf "%s in rabbitmqConf would be stored outside of a Secret: write $(NAME), and pass NAME from a Secret in extraEnv" (regexFind "[\\w.]+" .)) }}
{{- end }}
{{- with regexFind "\\{\\s*\\w*(pass|password|secret)\\s*," $v.advancedConfig }}
{{- fail (printf "%s in advancedConfig would be stored outside of a Secret: pass the setting from a Secret in extraEnv" (regexFind "\\w+" .)) }}
{{- end }}
{{- with regexFind "\\{\\s*(other_bind|dn_lookup_bind)\\s*,\\s*\\{" $v.advancedConfig }}
{{- fail (printf "%s in advancedConfig has a password, which would be stored outside of a Secret: pass the setting from a Secret in extraEnv" (regexFind "\\w+" .)) }}
{{- end }}
