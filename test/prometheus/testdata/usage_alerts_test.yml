rule_files: [../../../deploy/prometheus/alerts.yml]
tests:
  - name: a stream fills a follower's 10 GB at 1 MB per second, which takes 166 minutes
    interval: 1m
    input_series:
      - {series: 'rabbitmq_identity_info{instance="a", rabbitmq_cluster="c"}', values: '1x180'}
      - {series: 'firemq_memory_used_bytes{instance="a"}', values: '1x180'}
      - {series: 'rabbitmq_identity_info{instance="b", rabbitmq_cluster="c"}', values: '1x180'}
      - {series: 'firemq_memory_used_bytes{instance="b"}', values: '1x180'}
      - {series: 'firemq_disk_free_bytes{instance="b"}', values: '10000000000-60000000x166'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="b"}', values: '50000000x180'}
      - {series: 'firemq_vhost_disk_bytes{instance="a", vhost="analytics"}', values: '0+60000000x166'}
      - {series: 'firemq_vhost_disk_bytes{instance="a", vhost="payments"}', values: '90000000000+1000x166'}
      - {series: 'firemq_object_stored_bytes{instance="a", vhost="analytics", kind="stream", name="clicks"}', values: '0+60000000x166'}
      - {series: 'firemq_object_stored_bytes{instance="a", vhost="payments", kind="queue", name="invoices"}', values: '90000000000+1000x166'}
    alert_rule_test:
      - alertname: FireMQDiskFillsSoon
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: "b will reach its disk alarm in 1h 35m 50s"
              description: "Vhost analytics grew the most, by 572.2MiB in 10 minutes. Its stream clicks grew by 572.2MiB. Run firemq ctl usage."
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#the-disk-fills-up

  - name: another program fills the disk in 20 minutes
    interval: 1m
    input_series:
      - {series: 'firemq_disk_free_bytes{instance="a"}', values: '2050000000x59 2050000000-100000000x20'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="a"}', values: '50000000x180'}
    alert_rule_test:
      - alertname: FireMQDiskFillsSoon
        eval_time: 71m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a will reach its disk alarm in 9m 0s"
              description: "Run firemq ctl usage."
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#the-disk-fills-up

  - name: backlogs that drain, a single step and slow growth
    interval: 1m
    input_series:
      - {series: 'firemq_disk_free_bytes{instance="compaction"}', values: '3000000000-60000000x14 3000000000-60000000x14 3000000000-60000000x14 3000000000-60000000x14 3000000000-60000000x14 3000000000-60000000x14 3000000000-60000000x14 3000000000-60000000x14'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="compaction"}', values: '50000000x180'}
      - {series: 'firemq_disk_free_bytes{instance="hourly"}', values: '10000000000-60000000x59 10000000000-60000000x59 10000000000-60000000x59'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="hourly"}', values: '50000000x180'}
      - {series: 'firemq_disk_free_bytes{instance="step"}', values: '10000000000x60 1000000000x119'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="step"}', values: '50000000x180'}
      - {series: 'firemq_disk_free_bytes{instance="slow"}', values: '10000000000-1000000x180'}
      - {series: 'rabbitmq_disk_space_available_limit_bytes{instance="slow"}', values: '50000000x180'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[3h])', eval_time: 179m, exp_samples: []}

  - name: a vhost fills its limit across a failover
    interval: 1m
    input_series:
      - {series: 'rabbitmq_identity_info{instance="a", rabbitmq_cluster="c"}', values: '1x60'}
      - {series: 'firemq_memory_used_bytes{instance="a"}', values: '1x60'}
      - {series: 'rabbitmq_identity_info{instance="b", rabbitmq_cluster="c"}', values: '1x60'}
      - {series: 'firemq_memory_used_bytes{instance="b"}', values: '1x60'}
      - {series: 'firemq_vhost_limit_max{instance="a", vhost="analytics", limit="max-bytes"}', values: '1800000x17 stale'}
      - {series: 'firemq_vhost_limit_used{instance="a", vhost="analytics", limit="max-bytes"}', values: '0+60000x17 stale'}
      - {series: 'firemq_vhost_limit_max{instance="b", vhost="analytics", limit="max-bytes"}', values: '_x18 1800000x30'}
      - {series: 'firemq_vhost_limit_used{instance="b", vhost="analytics", limit="max-bytes"}', values: '_x18 1080000+60000x12 1800000x17'}
      - {series: 'firemq_vhost_limit_reached{instance="b", vhost="analytics", limit="max-bytes"}', values: '_x18 0x11 1x18'}
      - {series: 'firemq_vhost_limit_reached{instance="b", vhost="payments", limit="max-publish-rate"}', values: '1x60'}
      - {series: 'firemq_object_stored_bytes{instance="b", vhost="analytics", kind="exchange", name="later"}', values: '0+60000x30'}
    alert_rule_test:
      - alertname: FireMQVHostFillsSoon
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: warning, rabbitmq_cluster: c, signal: room, vhost: analytics, limit: max-bytes}
            exp_annotations:
              summary: "Vhost analytics will reach its limit max-bytes in 11m 0s"
              description: "The vhost's exchange later grew the most, by 585.9kiB in 10 minutes. Run firemq ctl usage."
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-vhost-or-user-is-at-its-limit
      - {alertname: FireMQVHostLimitReached, eval_time: 29m, exp_alerts: []}
      - {alertname: FireMQVHostFillsSoon, eval_time: 33m, exp_alerts: []}
      - alertname: FireMQVHostLimitReached
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: warning, rabbitmq_cluster: c, signal: limit_reached, vhost: analytics, limit: max-bytes}
            exp_annotations:
              summary: "Vhost analytics has reached its limit max-bytes; run firemq ctl diagnose"
              runbook_url: https://github.com/firemq/firemq/blob/main/docs/troubleshooting.md#a-vhost-or-user-is-at-its-limit

  - name: leaks
    interval: 1m
    input_series:
      - {series: 'rabbitmq_identity_info{instance="a", rabbitmq_cluster="c"}', values: '1x20'}
      - {series: 'firemq_memory_used_bytes{instance="a"}', values: '1x20'}
      - {series: 'firemq_health_findings{instance="a", code="user-limit-reached", severity="warning"}', values: '_x10 1x10'}
      - {series: 'firemq_definitions_memory_bytes{instance="a"}', values: '70x9 90x10'}
      - {series: 'firemq_definitions_memory_limit_bytes{instance="a"}', values: '100x20'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="FireMQUserLimitReached"}', value: 1}
          - {labels: '{alertname="FireMQDefinitionsHigh"}', value: 1}
