# Sample alert rules for FireMQ. Adjust the queue, stream and MQTT backlog thresholds to your load.
groups:
  - name: firemq
    rules:
      # Only a cluster's leader reports queues and links, so a failover replaces their series. These
      # rules copy the signals that alerts need into firemq:cluster, which names the cluster instead
      # of the node. They depend on their order.

      - record: firemq:identity
        expr: topk by (job, instance) (1, rabbitmq_identity_info) and on (job, instance) firemq_memory_used_bytes

      - record: firemq:node
        labels: {signal: critical}
        # The excluded findings concern one node, and have their own alerts.
        expr: firemq_health_findings{severity="critical", code!~"memory-alarm|disk-alarm|certificate-expired"}
      - record: firemq:node
        labels: {signal: retained}
        expr: firemq_health_findings{code="dead-letters-retained"}
      - record: firemq:node
        labels: {signal: stalled}
        expr: firemq_queue_stalled
      - record: firemq:node
        labels: {signal: poisoned}
        expr: firemq_queue_poisoned
      - record: firemq:node
        labels: {signal: consumers}
        expr: firemq_queue_consumers and firemq_queue_stalled == 1
      - record: firemq:node
        labels: {signal: backlog}
        expr: >-
          firemq_queue_messages_ready > 10000
          unless on (instance, vhost, queue) firemq_queue_info{type="stream"}
          unless on (instance, vhost, queue) firemq_mqtt_offline_session_messages
      - record: firemq:node
        labels: {signal: drops}
        expr: increase(firemq_queue_delivery_limit_drops_total[5m]) > 0
      - record: firemq:node
        labels: {signal: stream_lag}
        expr: firemq_stream_consumer_lag
      - record: firemq:node
        labels: {signal: stream_position}
        expr: firemq_stream_consumer_position
      - record: firemq:node
        labels: {signal: kafka_lag}
        expr: firemq_kafka_group_lag
      - record: firemq:node
        labels: {signal: mqtt_backlog}
        expr: firemq_mqtt_offline_session_messages >= 10000
      - record: firemq:node
        labels: {signal: shovel_up}
        expr: firemq_shovel_up
      - record: firemq:node
        labels: {signal: link_up}
        expr: firemq_federation_link_up
      - record: firemq:node
        labels: {signal: limit_reached}
        # Throttling at a rate is normal. The window bridges the moments in which consumers make room.
        expr: max_over_time(firemq_vhost_limit_reached{limit!~"max-publish-.*"}[1m]) == 1
      - record: firemq:node
        labels: {signal: user_limit_reached}
        expr: firemq_health_findings{code="user-limit-reached"}
      - record: firemq:node
        labels: {signal: room}
        expr: firemq_vhost_limit_max{limit=~"max-bytes.*"} - firemq_vhost_limit_used
      - record: firemq:node
        labels: {signal: vhost_growth}
        expr: topk by (job, instance) (1, delta(firemq_vhost_disk_bytes[10m]) > 0)
      - record: firemq:node
        labels: {signal: object_growth}
        expr: topk by (job, instance, vhost) (1, delta(firemq_object_stored_bytes[10m]) > 0)

      - record: firemq:cluster
        # A missing signal keeps its last value until a leader has served for two minutes, in which
        # clients reconnect. Add any other target label that differs between nodes to "without".
        expr: >-
          max without (instance, pod, node) (
            firemq:node * on (job, instance) group_left (rabbitmq_cluster, rabbitmq_cluster_permanent_id) firemq:identity
          )
          or (
            firemq:cluster
            and on (job, rabbitmq_cluster, rabbitmq_cluster_permanent_id) last_over_time(firemq:identity[15m])
            unless on (job, rabbitmq_cluster, rabbitmq_cluster_permanent_id)
              (firemq:identity and on (job, instance) firemq_serving_seconds > 120)
          )

      # The time until a disk or a limit on bytes is full. firemq:fill_rate compares the most room in
      # two successive windows, so a backlog that drains in between does not count. The forecast uses
      # its minimum over more than a window, so a single step does not count either.

      - record: firemq:room_bytes
        expr: firemq_disk_free_bytes - rabbitmq_disk_space_available_limit_bytes or firemq:cluster{signal="room"}
      - record: firemq:fill_rate
        labels: {window: short}
        expr: (max_over_time(firemq:room_bytes[3m] offset 3m) - max_over_time(firemq:room_bytes[3m])) / 180
      - record: firemq:fill_rate
        labels: {window: long}
        expr: (max_over_time(firemq:room_bytes[20m] offset 20m) - max_over_time(firemq:room_bytes[20m])) / 1200
      - record: firemq:seconds_until_full
        expr: >-
          0 < firemq:room_bytes / ignoring (window) (min_over_time(firemq:fill_rate{window="short"}[4m]) > 0) < 20 * 60
          or 0 < firemq:room_bytes / ignoring (window) (min_over_time(firemq:fill_rate{window="long"}[25m]) > 0) < 2 * 3600

      # Availability and resources

      - alert: FireMQCriticalFinding
        expr: firemq:cluster{signal="critical"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rabbitmq_cluster }} has the critical finding {{ $labels.code }}; run firemq ctl diagnose"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#critical-findings

      - alert: FireMQDown
        # A target is a broker if it served FireMQ's metrics in the last day. The job's name covers
        # a broker that never started.
        expr: >-
          up == 0 and on (job, instance) last_over_time(firemq_memory_used_bytes[24h])
          or up{job=~".*firemq[^/]*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#the-broker-does-not-start

      - alert: FireMQMemoryAlarm
        expr: rabbitmq_alarms_memory_used_watermark == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has reached its memory limit and blocks publishers"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#flow-control

      - alert: FireMQDiskAlarm
        expr: rabbitmq_alarms_free_disk_space_watermark == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space and blocks publishers"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#flow-control

      - alert: FireMQMemoryHigh
        # Like the alarm, this excludes mapped journal pages, which the kernel can reclaim.
        expr: firemq_memory_used_bytes / (rabbitmq_resident_memory_limit_bytes > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#memory-use

      - alert: FireMQDiskLow
        # Like the alarm, this excludes the space that a cluster node reserves for its Raft log.
        expr: firemq_disk_free_bytes < 2 * rabbitmq_disk_space_available_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#disk-budget

      - alert: FireMQDiskFillsSoon
        expr: firemq:seconds_until_full{signal=""}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will reach its disk alarm in {{ $value | humanizeDuration }}"
          description: >-
            {{ $own := printf "and on (job, rabbitmq_cluster, rabbitmq_cluster_permanent_id) firemq:identity{job=%q, instance=%q}" $labels.job $labels.instance -}}
            {{ range printf "firemq:cluster{signal='vhost_growth'} %s" $own | query -}}
            Vhost {{ .Labels.vhost }} grew the most, by {{ .Value | humanize1024 }}B in 10 minutes.
            {{ range printf "firemq:cluster{signal='object_growth', vhost=%q} %s" .Labels.vhost $own | query -}}
            Its {{ .Labels.kind }} {{ .Labels.name }} grew by {{ .Value | humanize1024 }}B.
            {{ end }}{{ end }}Run firemq ctl usage.
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#the-disk-fills-up

      - alert: FireMQVHostFillsSoon
        expr: firemq:seconds_until_full{signal="room"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Vhost {{ $labels.vhost }} will reach its limit {{ $labels.limit }} in {{ $value | humanizeDuration }}"
          description: >-
            {{ range printf "firemq:cluster{signal='object_growth', job=%q, rabbitmq_cluster=%q, vhost=%q}" $labels.job $labels.rabbitmq_cluster $labels.vhost | query -}}
            The vhost's {{ .Labels.kind }} {{ .Labels.name }} grew the most, by {{ .Value | humanize1024 }}B in 10 minutes.
            {{ end }}Run firemq ctl usage.
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-vhost-or-user-is-at-its-limit

      - alert: FireMQVHostLimitReached
        expr: firemq:cluster{signal="limit_reached"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Vhost {{ $labels.vhost }} has reached its limit {{ $labels.limit }}; run firemq ctl diagnose"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-vhost-or-user-is-at-its-limit

      - alert: FireMQUserLimitReached
        expr: firemq:cluster{signal="user_limit_reached"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A user of {{ $labels.rabbitmq_cluster }} has reached a limit on connections or channels; run firemq ctl diagnose"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-vhost-or-user-is-at-its-limit

      - alert: FireMQDefinitionsHigh
        expr: firemq_definitions_memory_bytes / (firemq_definitions_memory_limit_bytes > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Queues, exchanges and bindings on {{ $labels.instance }} use {{ $value | humanizePercentage }} of their memory limit"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#an-application-leaks-objects

      - alert: FireMQOpenFilesHigh
        expr: rabbitmq_process_open_fds / rabbitmq_process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open-file limit"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/operations.md#open-files

      - alert: FireMQSyncSlow
        expr: firemq_journal_last_sync_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}, which delays confirms"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#publishers-hang

      # Queues. Streams and offline MQTT sessions keep messages by design and have their own alerts.

      - alert: FireMQQueueStalled
        # Raise "for" if a consumer can need more than three minutes for one message.
        expr: firemq:cluster{signal="stalled"} == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} has messages, but none is being acknowledged"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-queue-is-stalled

      - alert: FireMQPoisonMessage
        expr: firemq:cluster{signal="poisoned"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of queue {{ $labels.queue }} in vhost {{ $labels.vhost }} keep requeuing the same message"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-queue-is-stalled

      - alert: FireMQQueueGrows
        expr: deriv(firemq:cluster{signal="backlog"}[15m]) > 1 and firemq:cluster{signal="backlog"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} grows by {{ $value | humanize }} messages per second"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-queue-keeps-growing

      - alert: FireMQQueueWithoutConsumers
        expr: firemq:cluster{signal="consumers"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} has messages but no consumers"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-queue-keeps-growing

      - alert: FireMQDeadLettersRetained
        expr: firemq:cluster{signal="retained"}
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rabbitmq_cluster }} has dead letters that no queue accepts; run firemq ctl diagnose"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/queues.md#dead-letters

      - alert: FireMQDeliveryLimitDrops
        expr: max_over_time(firemq:cluster{signal="drops"}[55m])
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} drops messages at its delivery limit; set a dead-letter exchange"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/queues.md#delivery-limit

      - alert: FireMQMessagesUnroutable
        # Publishing to a topic without subscribers is normal in MQTT.
        expr: sum by (instance) (rate(rabbitmq_global_messages_unroutable_dropped_total{protocol!~"mqtt.*"}[5m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} drops {{ $value | humanize }} unroutable messages per second"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#messages-are-missing

      # Streams

      - alert: FireMQStreamConsumerStalled
        expr: >-
          firemq:cluster{signal="stream_lag"} > 0
          and firemq:cluster{signal="stream_lag"} offset 4m > 0
          and ignoring (signal) firemq:cluster{signal="stream_position"} == firemq:cluster{signal="stream_position"} offset 4m
        labels: {severity: warning}
        annotations:
          summary: "Consumer {{ $labels.consumer }} of stream {{ $labels.queue }} in vhost {{ $labels.vhost }} has stopped, {{ $value }} messages behind"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/streams.md#find-a-lagging-consumer

      - alert: FireMQStreamConsumerLagging
        # A consumer that replays old messages does not match while its lag shrinks.
        expr: firemq:cluster{signal="stream_lag"} > 10000 and deriv(firemq:cluster{signal="stream_lag"}[15m]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer {{ $labels.consumer }} of stream {{ $labels.queue }} in vhost {{ $labels.vhost }} is {{ $value }} messages behind, and its lag is growing"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/streams.md#find-a-lagging-consumer

      - alert: FireMQKafkaGroupLagging
        # A group that is catching up does not match. A stopped group does, even on an idle topic.
        # The longer comparison finds a slow group whose lag dips at each commit.
        expr: >-
          firemq:cluster{signal="kafka_lag"} > 10000 >= firemq:cluster{signal="kafka_lag"} offset 1m
          or firemq:cluster{signal="kafka_lag"} >= (firemq:cluster{signal="kafka_lag"} offset 15m > 10000)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Kafka group {{ $labels.group }} in vhost {{ $labels.vhost }} is {{ $value }} records behind on topic {{ $labels.topic }}, and is not catching up"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/kafka.md#consumer-groups-and-lag

      # Shovels and federation

      - alert: FireMQShovelDown
        # A static shovel has no vhost.
        expr: firemq:cluster{signal="shovel_up"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shovel {{ $labels.shovel }}{{ with $labels.vhost }} in vhost {{ . }}{{ end }} cannot forward messages"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/shovels.md#status

      - alert: FireMQFederationLinkDown
        expr: firemq:cluster{signal="link_up"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Federated {{ $labels.type }} {{ $labels.name }} in vhost {{ $labels.vhost }} cannot receive messages from upstream {{ $labels.upstream }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/federation.md#status

      # MQTT

      - alert: FireMQMQTTOfflineBacklog
        # A shared subscription has no client_id.
        expr: firemq:cluster{signal="mqtt_backlog"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Offline MQTT client {{ or $labels.client_id $labels.queue }} in vhost {{ $labels.vhost }} has {{ $value }} queued messages"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/mqtt.md#sessions

      - alert: FireMQMQTTSessionsHigh
        expr: firemq_mqtt_vhost_persistent_sessions / firemq_mqtt_vhost_persistent_sessions_limit >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Vhost {{ $labels.vhost }} uses {{ $value | humanizePercentage }} of its limit of persistent MQTT sessions"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/mqtt.md#limits

      - alert: FireMQMQTTRetainedHigh
        # Each vhost has a quota, and all vhosts together may use an eighth of the memory limit.
        expr: >-
          firemq_mqtt_vhost_retained_bytes / firemq_mqtt_vhost_retained_limit_bytes >= 0.8
          or firemq_mqtt_retained_bytes / (firemq_mqtt_retained_limit_bytes > 0) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Retained MQTT messages {{ with $labels.vhost }}in vhost {{ . }} {{ end }}on {{ $labels.instance }} use {{ $value | humanizePercentage }} of their quota"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/mqtt.md#limits

      # Continuous backup. Followers report only their state and their counters.

      - alert: FireMQBucketStale
        # An idle broker writes few points, so this uses the age and not the newest point's time.
        expr: >-
          firemq_bucket_age_seconds > 2 * firemq_bucket_interval_seconds + 60
          unless on (instance) firemq_bucket_state{state="guest"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The continuous backup of {{ $labels.instance }} is at least {{ $value | humanizeDuration }} behind"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      - alert: FireMQBucketGuest
        expr: firemq_bucket_state{state="guest"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not backed up, because its bucket has another broker's restore points"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      - alert: FireMQBucketConflict
        expr: firemq_bucket_state{state="conflict"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Another broker has written to the bucket prefix of {{ $labels.instance }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      - alert: FireMQBucketNotOnLeader
        expr: >-
          firemq_bucket_state{state="standby"} == 1 and on (instance) firemq_cluster_has_leader == 1
          unless on (job, url_hash) firemq_bucket_state{state!="standby"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a bucket that its cluster's leader does not use"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      - alert: FireMQBucketCleanupFailing
        # Cleanup is hourly, so a single failure does not match.
        expr: firemq_bucket_cleanup_failing == 1
        for: 90m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot remove old restore points, so its bucket grows"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      - alert: FireMQBucketObjectsMissing
        expr: firemq_bucket_missing_objects > 0
        labels: {severity: critical}
        annotations:
          summary: "Restore points of {{ $labels.instance }} lack {{ $value }} objects"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      - alert: FireMQBucketLocalDamage
        expr: firemq_bucket_local_damage == 1
        labels: {severity: critical}
        annotations:
          summary: "The continuous backup found damaged files on the disk of {{ $labels.instance }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#continuous-backup-fails

      # Tiered storage. Only the leader reports these series.

      - alert: FireMQOffloadBucketWrong
        expr: firemq_offload_bucket_wrong == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks the bucket of its offloaded messages"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/tiered-storage.md#bucket-faults

      - alert: FireMQOffloadObjectsLost
        expr: firemq_offload_lost_objects > 0
        labels: {severity: critical}
        annotations:
          summary: "The bucket of {{ $labels.instance }} has lost offloaded messages"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/tiered-storage.md#bucket-faults

      - alert: FireMQOffloadPaused
        expr: firemq_offload_paused == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot offload stream segments, so they fill its disk"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/tiered-storage.md#bucket-faults

      - alert: FireMQOffloadReadsFailing
        expr: firemq_offload_reads_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.instance }} wait, because it cannot download offloaded messages"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/tiered-storage.md#bucket-faults

      # Security

      - alert: FireMQCertificateExpiring
        # A short-lived certificate matches only in the last quarter of its validity.
        expr: >-
          min by (instance, use, subject) (
            0 < firemq_certificate_expiry_timestamp_seconds - time() < 14 * 86400
            < (firemq_certificate_expiry_timestamp_seconds - firemq_certificate_start_timestamp_seconds) / 4
          )
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.use }} certificate {{ $labels.subject }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/tls.md

      - alert: FireMQCertificateExpired
        expr: min by (instance, use, subject) (firemq_certificate_expiry_timestamp_seconds) <= time()
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.use }} certificate {{ $labels.subject }} on {{ $labels.instance }} has expired"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/tls.md

      - alert: FireMQAuthBackendFailing
        # A single failure leaves the window before the alert fires.
        expr: increase(firemq_auth_backend_failures_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests from {{ $labels.instance }} to its {{ $labels.backend }} authentication backend are failing"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/security.md#caching-and-failures

      - alert: FireMQLoginsFail
        expr: sum by (instance) (rate(rabbitmq_auth_attempts_failed_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins per second fail on {{ $labels.instance }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-client-cannot-connect

      - alert: FireMQConnectionsWaiting
        expr: sum by (instance) (firemq_connections_waiting) >= 32
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} new connections wait to be accepted by {{ $labels.instance }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/limits.md#admission

      # Cluster. Every node reports all members, so the rules for members use only the leader's view.

      - alert: FireMQClusterNoLeader
        expr: firemq_cluster_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no cluster leader and cannot serve clients"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#monitor

      - alert: FireMQClusterLeaderUnstable
        expr: increase(firemq_cluster_leader_changes_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees frequent leader changes, which disconnect all clients"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#monitor

      - alert: FireMQClusterMemberUnreachable
        expr: firemq_cluster_member_reachable == 0 and on (instance) firemq_cluster_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader cannot reach node {{ $labels.member }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#monitor

      - alert: FireMQClusterMemberLagging
        expr: firemq_cluster_member_lag_bytes and firemq_cluster_member_behind == 1 and on (instance) firemq_cluster_is_leader == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} is catching up, and lacks up to {{ $value | humanize1024 }}B"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#monitor

      - alert: FireMQClusterMemberThrottling
        expr: firemq_cluster_member_throttling == 1 and on (instance) firemq_cluster_is_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Publishers are throttled until node {{ $labels.member }} has caught up"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#monitor

      - alert: FireMQClusterMemberDelaysCommits
        expr: firemq_cluster_member_commit_delay_seconds >= 1 and on (instance) firemq_cluster_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} delays commits and confirms by {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/monitoring.md#cluster

      - alert: FireMQClusterMemberBlocksPublishers
        expr: firemq_cluster_member_blocks_publishers == 1 and on (instance) firemq_cluster_is_leader == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} is low on disk space, which blocks publishers on all nodes"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#disk-faults

      - alert: FireMQClusterMemberDiskFull
        expr: firemq_cluster_member_disk_full == 1 and on (instance) firemq_cluster_is_leader == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} cannot store log entries because its disk is full"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#disk-faults

      - alert: FireMQClusterMemberDamaged
        expr: firemq_cluster_member_damaged_files > 0 and on (instance) firemq_cluster_is_leader == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} cannot repair its corrupt files"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#disk-faults

      - alert: FireMQClusterMemberRecovering
        expr: firemq_cluster_member_recovering == 1 and on (instance) firemq_cluster_is_leader == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} does not vote because its Raft log was damaged"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#a-damaged-raft-log

      - alert: FireMQClusterMemberDiverged
        expr: firemq_cluster_member_diverged == 1 and on (instance) firemq_cluster_is_leader == 1
        labels: {severity: critical}
        annotations:
          summary: "The Raft log of node {{ $labels.member }} has diverged, so it is no copy of the data"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#a-diverged-node

      - alert: FireMQClusterMemberClaimed
        expr: firemq_cluster_member_claimed == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} accepts no clients because another cluster claims it"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#a-second-cluster

      - alert: FireMQClusterMemberClockWrong
        expr: abs(firemq_cluster_member_clock_offset_seconds) > 2 and on (instance) firemq_cluster_is_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of node {{ $labels.member }} differs from that of the other nodes"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#clocks

      - alert: FireMQClusterFilesRepaired
        expr: increase(firemq_cluster_repaired_files_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} replaced corrupt files, so its disk may be failing"
          runbook_url: https://github.com/firemq/firemq/blob/main/docs/cluster.md#disk-faults
