# Unit tests of deploy/prometheus/alerts.yml for "promtool test rules", with the real durations.
rule_files: [../../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: FireMQDown
    interval: 1m
    input_series:
      - {series: 'up{job="firemq", instance="b"}', values: '1 0x5'}
    alert_rule_test:
      - alertname: FireMQDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: firemq, instance: b}
            exp_annotations:
              summary: "Prometheus cannot scrape b"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#the-broker-does-not-start
  - name: FireMQDown in a job that has other targets
    interval: 1m
    input_series:
      - {series: 'up{job="pods", instance="b"}', values: '1 0x30'}
      - {series: 'firemq_memory_used_bytes{job="pods", instance="b"}', values: '1 stale'}
      - {series: 'up{job="pods", instance="database"}', values: '1 0x30'}
    alert_rule_test:
      - alertname: FireMQDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: pods, instance: b}
            exp_annotations:
              summary: "Prometheus cannot scrape b"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#the-broker-does-not-start
  - name: FireMQMemoryAlarm
    interval: 1m
    input_series:
      - {series: 'rabbitmq_alarms_memory_used_watermark{instance="b"}', values: '0 1'}
    alert_rule_test:
      - alertname: FireMQMemoryAlarm
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, instance: b}
            exp_annotations:
              summary: "b has reached its memory limit and blocks publishers"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#flow-control
  - name: FireMQDiskAlarm
    interval: 1m
    input_series:
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{instance="b"}', values: '0 1'}
    alert_rule_test:
      - alertname: FireMQDiskAlarm
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, instance: b}
            exp_annotations:
              summary: "b is low on disk space and blocks publishers"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#flow-control
  - name: FireMQMemoryHigh
    interval: 1m
    input_series:
      - {series: 'firemq_memory_used_bytes{instance="b"}', values: '90x10'}
      - {series: 'rabbitmq_resident_memory_limit_bytes{instance="b"}', values: '100x10'}
      - {series: 'firemq_memory_used_bytes{instance="unlimited"}', values: '95x10'}
      - {series: 'rabbitmq_resident_memory_limit_bytes{instance="unlimited"}', values: '0x10'}
    alert_rule_test:
      - alertname: FireMQMemoryHigh
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "b uses 90% of its memory limit"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#memory-use
  - name: FireMQDiskLow
    interval: 1m
    input_series:
      - {series: 'firemq_disk_free_bytes{instance="b"}', values: '1048576x10'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="b"}', values: '1000000x10'}
    alert_rule_test:
      - alertname: FireMQDiskLow
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "b has 1MiB of free disk space"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/memory.md#disk-budget
  - name: FireMQOpenFilesHigh
    interval: 1m
    input_series:
      - {series: 'rabbitmq_process_open_fds{instance="b"}', values: '95x10'}
      - {series: 'rabbitmq_process_max_fds{instance="b"}', values: '100x10'}
    alert_rule_test:
      - alertname: FireMQOpenFilesHigh
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "b uses 95% of its open-file limit"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/operations.md#open-files
  - name: FireMQQueueGrows
    interval: 1m
    input_series:
      - &identity {series: 'rabbitmq_identity_info{instance="b"}', values: '1x90'}
      - &memory {series: 'firemq_memory_used_bytes{instance="b"}', values: '1x90'}
      - &serving {series: 'firemq_serving_seconds{instance="b"}', values: '600x90'}
      - {series: 'firemq_queue_messages_ready{instance="b", vhost="/", queue="orders"}', values: '20000+120x60'}
    alert_rule_test:
      - alertname: FireMQQueueGrows
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: orders, signal: backlog}
            exp_annotations:
              summary: "Queue orders in vhost / grows by 2 messages per second"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-queue-keeps-growing
  - name: FireMQQueueWithoutConsumers
    interval: 1m
    input_series:
      - *identity
      - *memory
      - *serving
      - {series: 'firemq_queue_consumers{instance="b", vhost="/", queue="orders"}', values: '0x30'}
      - {series: 'firemq_queue_stalled{instance="b", vhost="/", queue="orders"}', values: '1x30'}
    alert_rule_test:
      - alertname: FireMQQueueWithoutConsumers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: orders, signal: consumers}
            exp_annotations:
              summary: "Queue orders in vhost / has messages but no consumers"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-queue-keeps-growing
  - name: FireMQDeliveryLimitDrops
    interval: 1m
    input_series:
      - *identity
      - *memory
      - *serving
      - {series: 'firemq_queue_delivery_limit_drops_total{instance="b", vhost="/", queue="orders"}', values: '0x5 1x90'}
    alert_rule_test:
      - alertname: FireMQDeliveryLimitDrops
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, signal: drops, vhost: /, queue: orders}
            exp_annotations:
              summary: "Queue orders in vhost / drops messages at its delivery limit; set a dead-letter exchange"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/queues.md#delivery-limit
      - {alertname: FireMQDeliveryLimitDrops, eval_time: 80m, exp_alerts: []}
  - name: FireMQMessagesUnroutable
    interval: 1m
    input_series:
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{instance="b", protocol="amqp091"}', values: '0+60x40'}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{instance="b", protocol="fire1"}', values: '0+60x40'}
    alert_rule_test:
      - alertname: FireMQMessagesUnroutable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: info, instance: b}
            exp_annotations:
              summary: "b drops 2 unroutable messages per second"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#messages-are-missing
  - name: FireMQSyncSlow
    interval: 1m
    input_series:
      - {series: 'firemq_journal_last_sync_seconds{instance="b"}', values: '2x10'}
    alert_rule_test:
      - alertname: FireMQSyncSlow
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "An fsync on b takes 2s, which delays confirms"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#publishers-hang
  - name: FireMQLoginsFail
    interval: 1m
    input_series:
      - {series: 'rabbitmq_auth_attempts_failed_total{instance="b", protocol="amqp091"}', values: '0+180x20'}
    alert_rule_test:
      - alertname: FireMQLoginsFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "3 logins per second fail on b"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-client-cannot-connect
  - name: FireMQConnectionsWaiting
    interval: 1m
    input_series:
      - {series: 'firemq_connections_waiting{instance="b", kind="messaging"}', values: '4000 4000 0x10 500x10'}
    alert_rule_test:
      - {alertname: FireMQConnectionsWaiting, eval_time: 6m, exp_alerts: []}
      - alertname: FireMQConnectionsWaiting
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "500 new connections wait to be accepted by b"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/limits.md#admission
  - name: a healthy broker
    interval: 1m
    input_series:
      - *identity
      - {series: 'up{job="firemq", instance="b"}', values: '1x60'}
      - {series: 'rabbitmq_alarms_memory_used_watermark{instance="b"}', values: '0x60'}
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{instance="b"}', values: '0x60'}
      - {series: 'firemq_memory_used_bytes{instance="b"}', values: '10x60'}
      - {series: 'rabbitmq_resident_memory_limit_bytes{instance="b"}', values: '100x60'}
      - {series: 'firemq_disk_free_bytes{instance="b"}', values: '1000x60'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="b"}', values: '50x60'}
      - {series: 'rabbitmq_process_open_fds{instance="b"}', values: '5x60'}
      - {series: 'rabbitmq_process_max_fds{instance="b"}', values: '100x60'}
      - {series: 'firemq_queue_messages_ready{instance="b", vhost="/", queue="orders"}', values: '20000x60'}
      - {series: 'firemq_queue_consumers{instance="b", vhost="/", queue="orders"}', values: '1x60'}
      - {series: 'rabbitmq_global_messages_unroutable_dropped_total{instance="b", protocol="amqp091"}', values: '7x60'}
      - {series: 'firemq_journal_last_sync_seconds{instance="b"}', values: '0.002x60'}
      - {series: 'rabbitmq_auth_attempts_failed_total{instance="b", protocol="amqp091"}', values: '3x60'}
    alert_rule_test:
      - {alertname: FireMQDown, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQMemoryAlarm, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQDiskAlarm, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQMemoryHigh, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQDiskLow, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQOpenFilesHigh, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQQueueGrows, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQQueueWithoutConsumers, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQMessagesUnroutable, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQSyncSlow, eval_time: 50m, exp_alerts: []}
      - {alertname: FireMQLoginsFail, eval_time: 50m, exp_alerts: []}
  - name: large but healthy backlogs, and short-lived certificates
    interval: 1m
    input_series:
      - *identity
      - *memory
      - *serving
      # A stream without consumers, and an offline MQTT session.
      - {series: 'firemq_queue_messages_ready{instance="b", vhost="/", queue="events"}', values: '20000+6000x60'}
      - {series: 'firemq_queue_consumers{instance="b", vhost="/", queue="events"}', values: '0x60'}
      - {series: 'firemq_queue_info{instance="b", vhost="/", queue="events", type="stream"}', values: '1x60'}
      - {series: 'firemq_queue_messages_ready{instance="b", vhost="/", queue="mqtt"}', values: '5x60'}
      - {series: 'firemq_queue_consumers{instance="b", vhost="/", queue="mqtt"}', values: '0x60'}
      - {series: 'firemq_mqtt_offline_session_messages{instance="b", vhost="/", queue="mqtt", client_id="c"}', values: '5x60'}
      # A replay, and an idle consumer that one scrape finds with a message in flight.
      - {series: 'firemq_stream_consumer_lag{instance="b", consumer="replay"}', values: '900000-6000x60'}
      - {series: 'firemq_stream_consumer_position{instance="b", consumer="replay"}', values: '0+9000x60'}
      - {series: 'firemq_stream_consumer_lag{instance="b", consumer="idle"}', values: '0x49 1'}
      - {series: 'firemq_stream_consumer_position{instance="b", consumer="idle"}', values: '7x60'}
      - {series: 'firemq_certificate_start_timestamp_seconds{instance="b", use="listener"}', values: '0x60'}
      - {series: 'firemq_certificate_expiry_timestamp_seconds{instance="b", use="listener"}', values: '86400x60'}
      - {series: 'firemq_mqtt_retained_bytes{instance="b"}', values: '1000x60'}
      - {series: 'firemq_mqtt_retained_limit_bytes{instance="b"}', values: '0x60'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 50m, exp_samples: []}
  - name: one failed backend request, and retained messages of all vhosts
    interval: 1m
    input_series:
      - {series: 'firemq_auth_backend_failures_total{instance="b", backend="ldap"}', values: '0x10 1x30'}
      - {series: 'firemq_mqtt_retained_bytes{instance="b"}', values: '90x40'}
      - {series: 'firemq_mqtt_retained_limit_bytes{instance="b"}', values: '100x40'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="FireMQMQTTRetainedHigh"}', value: 1}
  - name: FireMQKafkaGroupLagging
    interval: 1m
    input_series:
      - *identity
      - *memory
      - *serving
      - {series: 'firemq_kafka_group_lag{instance="b", vhost="/", group="slow", topic="t"}', values: '20000+100x40'}
      - {series: 'firemq_kafka_group_lag{instance="b", vhost="/", group="stopped", topic="t"}', values: '20000x40'}
      - {series: 'firemq_kafka_group_lag{instance="b", vhost="/", group="replaying", topic="t"}', values: '90000-100x40'}
      - {series: 'firemq_kafka_group_lag{instance="b", vhost="/", group="close", topic="t"}', values: '100+10x40'}
    alert_rule_test:
      - alertname: FireMQKafkaGroupLagging
        eval_time: 3m
      - alertname: FireMQKafkaGroupLagging
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, signal: kafka_lag, vhost: /, group: slow, topic: t}
            exp_annotations:
              summary: "Kafka group slow in vhost / is 20400 records behind on topic t, and is not catching up"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/kafka.md#consumer-groups-and-lag
          - exp_labels: {severity: warning, signal: kafka_lag, vhost: /, group: stopped, topic: t}
            exp_annotations:
              summary: "Kafka group stopped in vhost / is 20000 records behind on topic t, and is not catching up"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/kafka.md#consumer-groups-and-lag
