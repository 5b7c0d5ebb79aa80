# Alerts for FireMQ: a sample to start from. The thresholds that depend on your load are those of queues.
groups:
  - name: firemq
    rules:
      - alert: FireMQDown
        expr: up{job="firemq"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: FireMQClusterNoLeader
        expr: firemq_cluster_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no cluster leader and cannot serve clients"

      - alert: FireMQClusterMemberUnreachable
        expr: firemq_cluster_member_reachable == 0 and on (instance) firemq_cluster_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader cannot reach node {{ $labels.member }}"

      - alert: FireMQClusterMemberLagging
        expr: firemq_cluster_member_lag_entries > 1000 and on (instance) firemq_cluster_is_leader == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} is {{ $value }} log entries behind the leader"

      - alert: FireMQClusterMemberDamaged
        expr: firemq_cluster_member_damaged_files > 0 and on (instance) firemq_cluster_is_leader == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} cannot repair its corrupt files"

      - alert: FireMQClusterMemberRecovering
        expr: firemq_cluster_member_recovering == 1 and on (instance) firemq_cluster_is_leader == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} does not vote because its Raft log was damaged: check its disk"

      - alert: FireMQClusterMemberDiskFull
        expr: firemq_cluster_member_disk_full == 1 and on (instance) firemq_cluster_is_leader == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} cannot store log entries: free disk space"

      - alert: FireMQClusterMemberThrottling
        expr: firemq_cluster_member_throttling == 1 and on (instance) firemq_cluster_is_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Publishers are throttled until node {{ $labels.member }} has caught up"

      - alert: FireMQClusterFilesRepaired
        expr: increase(firemq_cluster_repaired_files_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} replaced corrupt files: check its disk"

      - alert: FireMQClusterLeaderUnstable
        expr: increase(firemq_cluster_leader_changes_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees frequent leader changes, which disconnect all clients"

      - alert: FireMQMemoryAlarm
        expr: rabbitmq_alarms_memory_used_watermark == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is over its memory limit: publishers are paused"

      - alert: FireMQDiskAlarm
        expr: rabbitmq_alarms_free_disk_space_watermark == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has too little free disk: publishers are paused"

      - alert: FireMQMemoryHigh
        # The memory alarm excludes mapped journal pages, because the kernel can reclaim them.
        expr: >-
          (rabbitmq_process_resident_memory_bytes - ignoring (kind) firemq_memory_bytes{kind="mapped"})
          / (rabbitmq_resident_memory_limit_bytes > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"

      - alert: FireMQDiskLow
        expr: rabbitmq_disk_space_available_bytes < 2 * rabbitmq_disk_space_available_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk left"

      - alert: FireMQOpenFilesHigh
        expr: rabbitmq_process_open_fds / rabbitmq_process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open-file limit"

      - alert: FireMQQueueGrows
        expr: deriv(firemq_queue_messages_ready[15m]) > 1 and firemq_queue_messages_ready > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} grows by {{ $value | humanize }} messages per second: its consumers do not keep up"

      - alert: FireMQQueueWithoutConsumers
        expr: firemq_queue_consumers == 0 and firemq_queue_messages_ready > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} in {{ $labels.vhost }} has messages but no consumers"

      - alert: FireMQMessagesUnroutable
        expr: sum by (instance) (rate(rabbitmq_global_messages_unroutable_dropped_total[5m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} drops {{ $value | humanize }} messages per second that no binding matches"

      - alert: FireMQSyncSlow
        expr: firemq_journal_last_sync_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync: confirms are late"

      - alert: FireMQLoginsFail
        expr: sum by (instance) (rate(rabbitmq_auth_attempts_failed_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins per second fail at {{ $labels.instance }}"
