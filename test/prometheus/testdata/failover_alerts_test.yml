# Unit tests of the alerts that follow a cluster's leader, with the real durations.
rule_files: [../../../deploy/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: leader a dies at 6m, b leads from 8m, and the incidents end at 15m
    interval: 1m
    input_series:
      # Node x belongs to another cluster with the same name, in the same job.
      - {series: 'rabbitmq_identity_info{instance="a", pod="a", rabbitmq_cluster="mq", rabbitmq_cluster_permanent_id="1"}', values: '1x5 stale'}
      - {series: 'firemq_memory_used_bytes{instance="a", pod="a"}', values: '1x5 stale'}
      - {series: 'firemq_serving_seconds{instance="a", pod="a"}', values: '600x5 stale'}
      - {series: 'rabbitmq_identity_info{instance="b", pod="b", rabbitmq_cluster="mq", rabbitmq_cluster_permanent_id="1"}', values: '1x20'}
      - {series: 'firemq_memory_used_bytes{instance="b", pod="b"}', values: '1x20'}
      - {series: 'firemq_serving_seconds{instance="b", pod="b"}', values: '0x7 0+60x12'}
      - {series: 'rabbitmq_identity_info{instance="x", pod="x", rabbitmq_cluster="mq", rabbitmq_cluster_permanent_id="2"}', values: '1x20'}
      - {series: 'firemq_memory_used_bytes{instance="x", pod="x"}', values: '1x20'}
      - {series: 'firemq_serving_seconds{instance="x", pod="x"}', values: '600x20'}
      # The new leader needs up to two minutes to notice an incident.
      - {series: 'firemq_queue_stalled{instance="a", pod="a", queue="q"}', values: '1x5 stale'}
      - {series: 'firemq_queue_stalled{instance="b", pod="b", queue="q"}', values: '_x9 1x5 0x5'}
      - {series: 'firemq_queue_poisoned{instance="a", pod="a", queue="q"}', values: '1x5 stale'}
      - {series: 'firemq_queue_poisoned{instance="b", pod="b", queue="q"}', values: '_x10 1x4 stale'}
      - {series: 'firemq_health_findings{instance="a", pod="a", severity="critical", code="future-code"}', values: '1x5 stale'}
      - {series: 'firemq_health_findings{instance="b", pod="b", severity="critical", code="future-code"}', values: '_x9 1x5 stale'}
      - {series: 'firemq_kafka_group_lag{instance="a", pod="a", group="g"}', values: '15000x5 stale'}
      - {series: 'firemq_kafka_group_lag{instance="b", pod="b", group="g"}', values: '_x8 15000x6 0x5'}
      - {series: 'firemq_stream_consumer_lag{instance="a", pod="a", consumer="c"}', values: '9x5 stale'}
      - {series: 'firemq_stream_consumer_lag{instance="b", pod="b", consumer="c"}', values: '_x9 9x5 0x5'}
      - {series: 'firemq_stream_consumer_position{instance="a", pod="a", consumer="c"}', values: '1x5 stale'}
      - {series: 'firemq_stream_consumer_position{instance="b", pod="b", consumer="c"}', values: '_x9 1x5 10x5'}
      - {series: 'firemq_shovel_up{instance="a", pod="a", shovel="s"}', values: '0x5 stale'}
      - {series: 'firemq_shovel_up{instance="b", pod="b", shovel="s"}', values: '_x8 0x6 1x5'}
      - {series: 'firemq_federation_link_up{instance="a", pod="a", upstream="u"}', values: '0x5 stale'}
      - {series: 'firemq_federation_link_up{instance="b", pod="b", upstream="u"}', values: '_x8 0x6 1x5'}
      - {series: 'firemq_queue_stalled{instance="x", pod="x", queue="q"}', values: '1x20'}
      - {series: 'firemq_health_findings{instance="x", pod="x", severity="warning", code="dead-letters-retained"}', values: '1x20'}
      # These raise no alert.
      - {series: 'firemq_queue_stalled{instance="x", pod="x", queue="slow"}', values: '1 1 1 0 1 1 1 0x13'}
      - {series: 'firemq_queue_stalled{instance="a", pod="a", queue="deleted"}', values: '1 1 stale'}
      - {series: 'firemq_queue_stalled{instance="b", pod="b", queue="reconnected"}', values: '_x8 1 0x11'}
      - {series: 'firemq_health_findings{instance="x", pod="x", severity="warning", code="disk-low"}', values: '1x20'}
    promql_expr_test:
      # The minutes in which each alert fired. 11 means from 4m to 14m without a gap or a change of labels.
      - expr: max by (alertname, queue, rabbitmq_cluster_permanent_id) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="FireMQCriticalFinding", rabbitmq_cluster_permanent_id="1"}', value: 15}
          - {labels: '{alertname="FireMQPoisonMessage", queue="q", rabbitmq_cluster_permanent_id="1"}', value: 13}
          - {labels: '{alertname="FireMQQueueStalled", queue="q", rabbitmq_cluster_permanent_id="1"}', value: 12}
          - {labels: '{alertname="FireMQKafkaGroupLagging", rabbitmq_cluster_permanent_id="1"}', value: 11}
          - {labels: '{alertname="FireMQStreamConsumerStalled", rabbitmq_cluster_permanent_id="1"}', value: 11}
          - {labels: '{alertname="FireMQShovelDown", rabbitmq_cluster_permanent_id="1"}', value: 10}
          - {labels: '{alertname="FireMQFederationLinkDown", rabbitmq_cluster_permanent_id="1"}', value: 10}
          - {labels: '{alertname="FireMQQueueStalled", queue="q", rabbitmq_cluster_permanent_id="2"}', value: 18}
          - {labels: '{alertname="FireMQDeadLettersRetained", rabbitmq_cluster_permanent_id="2"}', value: 18}
  - name: the alerts of a removed broker end
    interval: 1m
    input_series:
      - {series: 'rabbitmq_identity_info{instance="a"}', values: '1x5 stale'}
      - {series: 'firemq_memory_used_bytes{instance="a"}', values: '1x5 stale'}
      - {series: 'firemq_queue_stalled{instance="a"}', values: '1x5 stale'}
    promql_expr_test:
      - {expr: count(ALERTS), eval_time: 19m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: ALERTS, eval_time: 21m, exp_samples: []}
