# Every series is healthy for 20 minutes and then fails.
rule_files: [../../../deploy/prometheus/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'firemq_cluster_has_leader{instance="a"}', values: '1x20 0x20'}
      - {series: 'firemq_cluster_is_leader{instance="b"}', values: '1x40'}
      - {series: 'firemq_cluster_member_reachable{instance="b", member="c"}', values: '1x20 0x20'}
      - {series: 'firemq_cluster_member_lag_bytes{instance="b", member="c"}', values: '1048576x20 300000000x20'}
      - {series: 'firemq_cluster_member_behind{instance="b", member="c"}', values: '0x20 1x20'}
      - {series: 'firemq_cluster_member_damaged_files{instance="b", member="c"}', values: '0x20 1x20'}
      - {series: 'firemq_cluster_leader_changes_total{instance="a"}', values: '1x20 1+1x20'}
      - {series: 'firemq_cluster_repaired_files_total{instance="a"}', values: '0x20 1x20'}
      - {series: 'firemq_cluster_member_diverged{instance="b", member="c"}', values: '0x20 1x20'}
      - {series: 'firemq_cluster_member_claimed{instance="a", member="a"}', values: '0x20 1x20'}
      - {series: 'firemq_cluster_member_clock_offset_seconds{instance="b", member="c"}', values: '0.5x20 -60x20'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 39m
        exp_samples:
          - {labels: '{alertname="FireMQClusterMemberDiverged"}', value: 1}
          - {labels: '{alertname="FireMQClusterMemberClaimed"}', value: 1}
          - {labels: '{alertname="FireMQClusterMemberClockWrong"}', value: 1}
          - {labels: '{alertname="FireMQClusterNoLeader"}', value: 1}
          - {labels: '{alertname="FireMQClusterMemberUnreachable"}', value: 1}
          - {labels: '{alertname="FireMQClusterMemberLagging"}', value: 1}
          - {labels: '{alertname="FireMQClusterMemberDamaged"}', value: 1}
          - {labels: '{alertname="FireMQClusterFilesRepaired"}', value: 1}
          - {labels: '{alertname="FireMQClusterLeaderUnstable"}', value: 1}
