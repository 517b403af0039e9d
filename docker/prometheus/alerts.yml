# Alert rules for the scrape job "highwater". docs/operations/monitoring.md says what to do about each alert.
# Test changes with: promtool test rules alerts.test.yml
groups:
  - name: highwater-availability
    rules:
      - alert: HighwaterDown
        expr: up{job="highwater"} == 0 or absent(up{job="highwater"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The broker cannot be scraped.

      - alert: HighwaterRestarting
        expr: changes(process_start_time_seconds{job="highwater"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: The broker restarted {{ $value }} times in 15 minutes.

      - alert: HighwaterPartitionsOffline
        expr: kafka_controller_kafkacontroller_offlinepartitionscount{job="highwater"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Offline partitions: {{ $value }}. /readyz gives the cause."

      # The brokers of a cluster all report the same, so these two rules merge their series.
      - alert: HighwaterPartitionsLeaderless
        expr: |
          count without (partition) (
            min without (instance) (kafka_topic_partition_leader{job="highwater"}) < 0
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions of {{ $labels.topic }} without a leader: {{ $value }}."

      - alert: HighwaterBrokersMissing
        expr: |
          max without (instance) (max_over_time(kafka_brokers{job="highwater"}[1h]))
            - max without (instance) (kafka_brokers{job="highwater"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Brokers that have left the cluster within the last hour: {{ $value }}."

      - alert: HighwaterCoordinatorFailed
        expr: |
          kafka_server_group_coordinator_metrics_num_partitions{job="highwater", state="failed"}
            + highwater_transaction_shards{job="highwater", state="failed"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Coordinator shards that cannot load their state: {{ $value }}."

      - alert: HighwaterClockStepped
        expr: increase(highwater_clock_steps_total{job="highwater"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The wall clock stepped {{ $labels.direction }}.

  - name: highwater-disk
    rules:
      - alert: HighwaterLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount{job="highwater"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Offline log directories: {{ $value }}. /healthz gives the cause."

      - alert: HighwaterDiskSpaceLow
        expr: |
          highwater_log_dir_usable_bytes{job="highwater"}
            / highwater_log_dir_capacity_bytes{job="highwater"} < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} has {{ $value | humanizePercentage }} free space."

      # Retention frees space in steps, so the trend alone would fire on a mostly empty disk.
      - alert: HighwaterDiskFillingUp
        expr: |
          predict_linear(highwater_log_dir_usable_bytes{job="highwater"}[1h], 4 * 3600) < 0
          and
          highwater_log_dir_usable_bytes{job="highwater"}
            / highwater_log_dir_capacity_bytes{job="highwater"} < 0.4
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} will be full within 4 hours at the current rate."

      # The broker lists the largest topics only while the directory is near its floor.
      - alert: HighwaterDiskNearFloor
        expr: |
          highwater_log_dir_usable_bytes{job="highwater"}
            + on (instance, path) group_left (topic)
          0 * topk by (instance, path) (1, highwater_log_dir_largest_topic_bytes{job="highwater"})
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.path }} has {{ $value | humanize1024 }}B free, and producers are refused at
            its floor. Its largest topic is {{ $labels.topic }}.

      - alert: HighwaterAppendsRejected
        expr: increase(highwater_appends_without_room_total{job="highwater"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Appends are rejected because a disk is full or no file descriptor is left.

      - alert: HighwaterFsyncSlow
        expr: |
          histogram_quantile(0.99, rate(highwater_sync_duration_seconds_bucket{job="highwater"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of fsync latency is above 500 ms.

      - alert: HighwaterCompactionFailed
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count{job="highwater"} > 0
        labels: {severity: warning}
        annotations:
          summary: "Partitions that are no longer compacted ({{ $labels.reason }}): {{ $value }}."

      - alert: HighwaterFileDescriptorsLow
        expr: process_open_fds{job="highwater"} / process_max_fds{job="highwater"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the open file limit is in use."

  - name: highwater-memory
    rules:
      - alert: HighwaterMemoryPressure
        expr: highwater_memory_pool_waiters{job="highwater"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Requests keep waiting for memory in the pool {{ $labels.pool }}.

      # The other pools are caches or drain by themselves, so it is normal for them to be full.
      - alert: HighwaterMemoryPoolNearlyFull
        expr: |
          highwater_memory_pool_used_bytes{job="highwater", pool=~"coordinators|producer_state"}
            / highwater_memory_pool_limit_bytes{job="highwater"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The memory pool {{ $labels.pool }} is {{ $value | humanizePercentage }} full.

      - alert: HighwaterMemoryExhausted
        expr: |
          increase(highwater_coordinator_refused_commands_total{job="highwater"}[5m]) > 0
          or increase(highwater_producer_batches_refused_total{job="highwater"}[5m]) > 0
          or increase(highwater_connections_closed_total{job="highwater", cause="memory"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: Requests are rejected or connections are closed for lack of memory.

  - name: highwater-clients
    rules:
      # A lag of 1 is ignored: it can be a transaction marker, which some clients never commit.
      - alert: HighwaterConsumerLagHigh
        expr: |
          max without (partition) (
            highwater_consumergroup_lag_seconds{job="highwater"} > 300
            and kafka_consumergroup_lag{job="highwater"} > 1
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind
            in {{ $labels.topic }}.

      - alert: HighwaterConsumerStalled
        expr: |
          kafka_consumergroup_lag{job="highwater"} > 1
          and changes(kafka_consumergroup_current_offset{job="highwater"}[5m]) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Group {{ $labels.consumergroup }} makes no progress
            in {{ $labels.topic }}-{{ $labels.partition }}.

      - alert: HighwaterLagMetricsIncomplete
        expr: |
          highwater_consumergroups_complete{job="highwater"} == 0
          or highwater_consumergroups_omitted{job="highwater"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Some groups have no lag metrics, so the lag alerts do not cover them.

      - alert: HighwaterTransactionHanging
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount{job="highwater"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Partitions with a hanging transaction: {{ $value }}."

      - alert: HighwaterCertificateExpiring
        expr: highwater_tls_certificate_expiry_seconds{job="highwater",store="keystore"} < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate of listener {{ $labels.listener }} expires within 14 days.

      - alert: HighwaterCertificateReloadFailing
        expr: highwater_tls_reload_failed{job="highwater"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Listener {{ $labels.listener }} cannot load its changed stores.

      - alert: HighwaterDeadLettersStuck
        expr: highwater_share_dead_letters_waiting{job="highwater"} > 0 and increase(highwater_share_dead_letter_failures_total{job="highwater"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The dead letters of share group {{ $labels.consumergroup }} cannot be written.

      - alert: HighwaterScheduleTargetBlocked
        expr: highwater_schedule_blocked_targets{job="highwater"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Scheduled records cannot be written to their target.

      - alert: HighwaterTieringFailing
        expr: increase(highwater_tier_failures_total{job="highwater"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Segments cannot be uploaded to the object store, or deleted there.

      - alert: HighwaterBackupTooOld
        expr: time() - highwater_backup_newest_timestamp_seconds{job="highwater"} > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: No complete backup has been taken for more than 26 hours.

      - alert: HighwaterWriteAheadLogSlow
        expr: |
          histogram_quantile(0.99, rate(highwater_wal_put_seconds_bucket{job="highwater"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of a cluster's writes to the object store is above 1 s.

      - alert: HighwaterMirrorLagHigh
        expr: highwater_mirror_lag_records{job="highwater"} > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The mirror is more than 10,000 offsets behind its source.

      - alert: HighwaterMirrorRefreshStale
        expr: highwater_mirror_refresh_age_seconds{job="highwater"} > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The mirror has completed no refresh of topics, configs, offsets and ACLs for 10 minutes.

      - alert: HighwaterMirrorPartitionsFailed
        expr: highwater_mirror_partitions{job="highwater",state="failed"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Partitions whose mirroring has failed: {{ $value }}."

      - alert: HighwaterMirrorPartitionsPaused
        expr: highwater_mirror_partitions{job="highwater",state="paused"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Read-only partitions that are not being mirrored: {{ $value }}."

      - alert: HighwaterMirrorErrors
        expr: highwater_mirror_errors{job="highwater"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror is held up, with the cause {{ $labels.cause }}."

      - alert: HighwaterMirrorMissedRecords
        expr: increase(highwater_mirror_missed_offsets_total{job="highwater"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The source has deleted records before the mirror copied them.
