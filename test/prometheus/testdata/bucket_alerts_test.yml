# Every series is healthy for 20 minutes. The instances "hourly" and "follower" stay healthy.
rule_files: [../../../deploy/prometheus/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'firemq_bucket_state{instance="a", state="writer", url_hash="1"}', values: '1x20 0x100'}
      - {series: 'firemq_bucket_state{instance="a", state="conflict", url_hash="1"}', values: '0x20 1x100'}
      - {series: 'firemq_bucket_age_seconds{instance="a"}', values: '12x20 60+60x100'}
      - {series: 'firemq_bucket_interval_seconds{instance="a"}', values: '10x120'}
      - {series: 'firemq_bucket_cleanup_failing{instance="a"}', values: '0x20 1x100'}
      - {series: 'firemq_bucket_missing_objects{instance="a"}', values: '0x20 2x100'}
      - {series: 'firemq_bucket_local_damage{instance="a"}', values: '0x20 1x100'}
      - {series: 'firemq_bucket_state{instance="follower", state="standby", url_hash="1"}', values: '1x120'}
      - {series: 'firemq_cluster_has_leader{instance="follower"}', values: '1x120'}
      - {series: 'firemq_bucket_age_seconds{instance="hourly"}', values: '0+60x62 0+60x60'}
      - {series: 'firemq_bucket_interval_seconds{instance="hourly"}', values: '3600x120'}
      - {series: 'firemq_bucket_state{instance="copy", state="guest", url_hash="2"}', values: '0x20 1x100'}
      - {series: 'firemq_bucket_age_seconds{instance="copy"}', values: '0x20 60+60x100'}
      - {series: 'firemq_bucket_interval_seconds{instance="copy"}', values: '10x120'}
      - {series: 'firemq_offload_bucket_wrong{instance="a"}', values: '0x20 1x100'}
      - {series: 'firemq_offload_lost_objects{instance="a"}', values: '0x20 1x100'}
      - {series: 'firemq_offload_paused{instance="a"}', values: '0x20 1x100'}
      - {series: 'firemq_offload_reads_failing{instance="a"}', values: '0x20 1x100'}
      # This node loses the leadership to a node without a bucket.
      - {series: 'firemq_bucket_state{instance="b", state="writer", url_hash="3"}', values: '1x20 0x100'}
      - {series: 'firemq_bucket_state{instance="b", state="standby", url_hash="3"}', values: '0x20 1x100'}
      - {series: 'firemq_cluster_has_leader{instance="b"}', values: '1x120'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="FireMQBucketStale", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQBucketConflict", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQBucketCleanupFailing", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQBucketObjectsMissing", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQBucketLocalDamage", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQOffloadBucketWrong", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQOffloadObjectsLost", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQOffloadPaused", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQOffloadReadsFailing", instance="a"}', value: 1}
          - {labels: '{alertname="FireMQBucketGuest", instance="copy"}', value: 1}
          - {labels: '{alertname="FireMQBucketNotOnLeader", instance="b"}', value: 1}
