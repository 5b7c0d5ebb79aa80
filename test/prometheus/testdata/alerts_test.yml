# Unit tests of deploy/prometheus/alerts.yml for "promtool test rules": each alert fires when it should, and none
# does for a broker that is well.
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
              summary: "b does not answer"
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
              summary: "b is over its memory limit: publishers are paused"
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
              summary: "b has too little free disk: publishers are paused"
  - name: FireMQMemoryHigh
    interval: 1m
    input_series:
      - {series: 'rabbitmq_process_resident_memory_bytes{instance="b"}', values: '95x10'}
      - {series: 'firemq_memory_bytes{instance="b", kind="mapped"}', values: '5x10'}
      - {series: 'rabbitmq_resident_memory_limit_bytes{instance="b"}', values: '100x10'}
      - {series: 'rabbitmq_process_resident_memory_bytes{instance="unlimited"}', values: '95x10'}
      - {series: 'firemq_memory_bytes{instance="unlimited", kind="mapped"}', values: '5x10'}
      - {series: 'rabbitmq_resident_memory_limit_bytes{instance="unlimited"}', values: '0x10'}
    alert_rule_test:
      - alertname: FireMQMemoryHigh
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "b uses 90% of its memory limit"
  - name: FireMQDiskLow
    interval: 1m
    input_series:
      - {series: 'rabbitmq_disk_space_available_bytes{instance="b"}', values: '1048576x10'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="b"}', values: '1000000x10'}
    alert_rule_test:
      - alertname: FireMQDiskLow
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "b has 1MiB of free disk left"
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
  - name: FireMQQueueGrows
    interval: 1m
    input_series:
      - {series: 'firemq_queue_messages_ready{instance="b", vhost="/", queue="orders"}', values: '20000+120x60'}
    alert_rule_test:
      - alertname: FireMQQueueGrows
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: orders, instance: b}
            exp_annotations:
              summary: "orders in / grows by 2 messages per second: its consumers do not keep up"
  - name: FireMQQueueWithoutConsumers
    interval: 1m
    input_series:
      - {series: 'firemq_queue_consumers{instance="b", vhost="/", queue="orders"}', values: '0x30'}
      - {series: 'firemq_queue_messages_ready{instance="b", vhost="/", queue="orders"}', values: '5x30'}
    alert_rule_test:
      - alertname: FireMQQueueWithoutConsumers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, vhost: /, queue: orders, instance: b}
            exp_annotations:
              summary: "orders in / has messages but no consumers"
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
              summary: "b drops 2 messages per second that no binding matches"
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
              summary: "the disk of b takes 2s for a sync: confirms are late"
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
              summary: "3 logins per second fail at b"
  - name: a broker that is well
    interval: 1m
    input_series:
      - {series: 'up{job="firemq", instance="b"}', values: '1x60'}
      - {series: 'rabbitmq_alarms_memory_used_watermark{instance="b"}', values: '0x60'}
      - {series: 'rabbitmq_alarms_free_disk_space_watermark{instance="b"}', values: '0x60'}
      - {series: 'rabbitmq_process_resident_memory_bytes{instance="b"}', values: '150x60'}
      - {series: 'firemq_memory_bytes{instance="b", kind="mapped"}', values: '140x60'}
      - {series: 'rabbitmq_resident_memory_limit_bytes{instance="b"}', values: '100x60'}
      - {series: 'rabbitmq_disk_space_available_bytes{instance="b"}', values: '1000x60'}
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
