# Tests of alerts.yml: promtool test rules alerts.test.yml
# Series have one sample per minute. Each alert is checked just short of its condition, and beyond it.
rule_files:
  - alerts.yml

tests:
  # One failed scrape; a lasting failure; the target is removed.
  - interval: 1m
    input_series:
      - series: 'up{job="highwater"}'
        values: 1 0 1 1 0 0 0 1 stale
    alert_rule_test:
      - {alertname: HighwaterDown, eval_time: 1m, exp_alerts: []}
      - {alertname: HighwaterDown, eval_time: 2m, exp_alerts: []}
      - {alertname: HighwaterDown, eval_time: 7m, exp_alerts: []}
      - alertname: HighwaterDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "The broker cannot be scraped."
      - alertname: HighwaterDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "The broker cannot be scraped."

  # Two restarts, then a third.
  - interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="highwater"}'
        values: 10 10 20 30 30 40+0x20
    alert_rule_test:
      - {alertname: HighwaterRestarting, eval_time: 4m, exp_alerts: []}
      - {alertname: HighwaterRestarting, eval_time: 25m, exp_alerts: []}
      - alertname: HighwaterRestarting
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "The broker restarted 3 times in 15 minutes."

  # A partition that reopens at once, then two that stay offline.
  - interval: 1m
    input_series:
      - series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="highwater"}'
        values: 0 1 0 2 2
    alert_rule_test:
      - {alertname: HighwaterPartitionsOffline, eval_time: 1m, exp_alerts: []}
      - {alertname: HighwaterPartitionsOffline, eval_time: 2m, exp_alerts: []}
      - alertname: HighwaterPartitionsOffline
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "Offline partitions: 2. /readyz gives the cause."

  # A group shard fails, then a transaction shard.
  - interval: 1m
    input_series:
      - series: 'kafka_server_group_coordinator_metrics_num_partitions{job="highwater", state="active"}'
        values: 5+0x6
      - series: 'kafka_server_group_coordinator_metrics_num_partitions{job="highwater", state="failed"}'
        values: 0 0 1 1 0 0 0
      - series: 'highwater_transaction_shards{job="highwater", state="active"}'
        values: 5+0x6
      - series: 'highwater_transaction_shards{job="highwater", state="failed"}'
        values: 0 0 0 0 0 1 1
    alert_rule_test:
      - {alertname: HighwaterCoordinatorFailed, eval_time: 1m, exp_alerts: []}
      - {alertname: HighwaterCoordinatorFailed, eval_time: 4m, exp_alerts: []}
      - alertname: HighwaterCoordinatorFailed
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical, state: failed}
            exp_annotations:
              summary: "Coordinator shards that cannot load their state: 1."
      - alertname: HighwaterCoordinatorFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical, state: failed}
            exp_annotations:
              summary: "Coordinator shards that cannot load their state: 1."

  # One step; the alert ends 15 minutes later.
  - interval: 1m
    input_series:
      - series: 'highwater_clock_steps_total{job="highwater", direction="forward"}'
        values: 3+0x30
      - series: 'highwater_clock_steps_total{job="highwater", direction="backward"}'
        values: 0 0 0 1+0x27
    alert_rule_test:
      - {alertname: HighwaterClockStepped, eval_time: 2m, exp_alerts: []}
      - {alertname: HighwaterClockStepped, eval_time: 20m, exp_alerts: []}
      - alertname: HighwaterClockStepped
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, direction: backward}
            exp_annotations:
              summary: "The wall clock stepped backward."

  # A log directory fails.
  - interval: 1m
    input_series:
      - series: 'kafka_log_logmanager_offlinelogdirectorycount{job="highwater"}'
        values: 0 0 1
    alert_rule_test:
      - {alertname: HighwaterLogDirectoryOffline, eval_time: 1m, exp_alerts: []}
      - alertname: HighwaterLogDirectoryOffline
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "Offline log directories: 1. /healthz gives the cause."

  # One directory is above 15% free space, and one is below.
  - interval: 1m
    input_series:
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/a"}'
        values: 16+0x10
      - series: 'highwater_log_dir_capacity_bytes{job="highwater", path="/a"}'
        values: 100+0x10
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/b"}'
        values: 14+0x10
      - series: 'highwater_log_dir_capacity_bytes{job="highwater", path="/b"}'
        values: 100+0x10
    alert_rule_test:
      - {alertname: HighwaterDiskSpaceLow, eval_time: 4m, exp_alerts: []}
      - alertname: HighwaterDiskSpaceLow
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, path: /b}
            exp_annotations:
              summary: "/b has 14% free space."

  # /a fills quickly but is mostly empty, /b fills slowly, and /c fills quickly.
  - interval: 1m
    input_series:
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/a"}'
        values: 9000-50x30
      - series: 'highwater_log_dir_capacity_bytes{job="highwater", path="/a"}'
        values: 10000+0x30
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/b"}'
        values: 3000-5x30
      - series: 'highwater_log_dir_capacity_bytes{job="highwater", path="/b"}'
        values: 10000+0x30
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/c"}'
        values: 3000-50x30
      - series: 'highwater_log_dir_capacity_bytes{job="highwater", path="/c"}'
        values: 10000+0x30
    alert_rule_test:
      - {alertname: HighwaterDiskFillingUp, eval_time: 10m, exp_alerts: []}
      - alertname: HighwaterDiskFillingUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, path: /c}
            exp_annotations:
              summary: "/c will be full within 4 hours at the current rate."

  # Only /b is near its floor.
  - interval: 1m
    input_series:
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/a"}'
        values: 1048576
      - series: 'highwater_log_dir_usable_bytes{job="highwater", path="/b"}'
        values: 2097152
      - series: 'highwater_log_dir_largest_topic_bytes{job="highwater", path="/b", topic="logs"}'
        values: 900
      - series: 'highwater_log_dir_largest_topic_bytes{job="highwater", path="/b", topic="orders"}'
        values: 100
    alert_rule_test:
      - alertname: HighwaterDiskNearFloor
        eval_time: 0m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical, path: /b, topic: logs}
            exp_annotations:
              summary: "/b has 2MiB free, and producers are refused at its floor. Its largest topic is logs."
      - {alertname: HighwaterDiskNearFloor, eval_time: 10m, exp_alerts: []}

  # Old rejections, a restart that resets the counter, and a new rejection.
  - interval: 1m
    input_series:
      - series: 'highwater_appends_without_room_total{job="highwater"}'
        values: 7 7 0 0 1
    alert_rule_test:
      - {alertname: HighwaterAppendsRejected, eval_time: 1m, exp_alerts: []}
      - {alertname: HighwaterAppendsRejected, eval_time: 3m, exp_alerts: []}
      - alertname: HighwaterAppendsRejected
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "Appends are rejected because a disk is full or no file descriptor is left."

  # All fsyncs are fast for 20 minutes, then half of them take up to a second.
  - interval: 1m
    input_series:
      - series: 'highwater_sync_duration_seconds_bucket{job="highwater", le="0.5"}'
        values: 0+100x20 2050+50x20
      - series: 'highwater_sync_duration_seconds_bucket{job="highwater", le="1"}'
        values: 0+100x41
      - series: 'highwater_sync_duration_seconds_bucket{job="highwater", le="+Inf"}'
        values: 0+100x41
    alert_rule_test:
      - {alertname: HighwaterFsyncSlow, eval_time: 20m, exp_alerts: []}
      - {alertname: HighwaterFsyncSlow, eval_time: 25m, exp_alerts: []}
      - alertname: HighwaterFsyncSlow
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "The 99th percentile of fsync latency is above 500 ms."

  # The cleaner finds a damaged batch.
  - interval: 1m
    input_series:
      - series: 'kafka_log_logcleanermanager_uncleanable_partitions_count{job="highwater", reason="damaged"}'
        values: 0 0 1
    alert_rule_test:
      - {alertname: HighwaterCompactionFailed, eval_time: 1m, exp_alerts: []}
      - alertname: HighwaterCompactionFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, reason: damaged}
            exp_annotations:
              summary: "Partitions that are no longer compacted (damaged): 1."

  # 80% of the limit, then 90%.
  - interval: 1m
    input_series:
      - series: 'process_open_fds{job="highwater"}'
        values: 800+0x10 900+0x10
      - series: 'process_max_fds{job="highwater"}'
        values: 1000+0x21
    alert_rule_test:
      - {alertname: HighwaterFileDescriptorsLow, eval_time: 10m, exp_alerts: []}
      - alertname: HighwaterFileDescriptorsLow
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "90% of the open file limit is in use."

  # A burst, then lasting pressure.
  - interval: 1m
    input_series:
      - series: 'highwater_memory_pool_waiters{job="highwater", pool="requests"}'
        values: 9 9 9 0 0 0 0 1+0x5
    alert_rule_test:
      - {alertname: HighwaterMemoryPressure, eval_time: 2m, exp_alerts: []}
      - {alertname: HighwaterMemoryPressure, eval_time: 6m, exp_alerts: []}
      - alertname: HighwaterMemoryPressure
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, pool: requests}
            exp_annotations:
              summary: "Requests keep waiting for memory in the pool requests."

  # A full cache is normal; coordinator state grows from 80% to 90%.
  - interval: 1m
    input_series:
      - series: 'highwater_memory_pool_used_bytes{job="highwater", pool="tails"}'
        values: 100+0x31
      - series: 'highwater_memory_pool_limit_bytes{job="highwater", pool="tails"}'
        values: 100+0x31
      - series: 'highwater_memory_pool_used_bytes{job="highwater", pool="coordinators"}'
        values: 80+0x15 90+0x15
      - series: 'highwater_memory_pool_limit_bytes{job="highwater", pool="coordinators"}'
        values: 100+0x31
    alert_rule_test:
      - {alertname: HighwaterMemoryPoolNearlyFull, eval_time: 15m, exp_alerts: []}
      - alertname: HighwaterMemoryPoolNearlyFull
        eval_time: 26m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, pool: coordinators}
            exp_annotations:
              summary: "The memory pool coordinators is 90% full."

  # Each kind of rejection in turn. Idle connections do not count.
  - interval: 1m
    input_series:
      - series: 'highwater_coordinator_refused_commands_total{job="highwater", coordinator="group"}'
        values: 0+0x9 1+0x20
      - series: 'highwater_producer_batches_refused_total{job="highwater"}'
        values: 0+0x19 1+0x10
      - series: 'highwater_connections_closed_total{job="highwater", cause="memory"}'
        values: 0+0x29 1
      - series: 'highwater_connections_closed_total{job="highwater", cause="idle"}'
        values: 0+1x30
    alert_rule_test:
      - {alertname: HighwaterMemoryExhausted, eval_time: 9m, exp_alerts: []}
      - alertname: HighwaterMemoryExhausted
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical, coordinator: group}
            exp_annotations:
              summary: "Requests are rejected or connections are closed for lack of memory."
      - alertname: HighwaterMemoryExhausted
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "Requests are rejected or connections are closed for lack of memory."
      - alertname: HighwaterMemoryExhausted
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical, cause: memory}
            exp_annotations:
              summary: "Requests are rejected or connections are closed for lack of memory."

  # Many recent records; one old transaction marker; old records in two partitions.
  - interval: 1m
    input_series:
      - series: 'highwater_consumergroup_lag_seconds{job="highwater", consumergroup="busy", topic="t", partition="0"}'
        values: 299+0x10
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="busy", topic="t", partition="0"}'
        values: 50000+0x10
      - series: 'highwater_consumergroup_lag_seconds{job="highwater", consumergroup="marker", topic="t", partition="0"}'
        values: 9000+0x10
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="marker", topic="t", partition="0"}'
        values: 1+0x10
      - series: 'highwater_consumergroup_lag_seconds{job="highwater", consumergroup="slow", topic="t", partition="0"}'
        values: 400+0x10
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="slow", topic="t", partition="0"}'
        values: 2+0x10
      - series: 'highwater_consumergroup_lag_seconds{job="highwater", consumergroup="slow", topic="t", partition="1"}'
        values: 600+0x10
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="slow", topic="t", partition="1"}'
        values: 2+0x10
    alert_rule_test:
      - {alertname: HighwaterConsumerLagHigh, eval_time: 4m, exp_alerts: []}
      - alertname: HighwaterConsumerLagHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, consumergroup: slow, topic: t}
            exp_annotations:
              summary: "Group slow is 10m 0s behind in t."

  # One group progresses, one waits at a transaction marker, and one is stuck.
  - interval: 1m
    input_series:
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="busy", topic="t", partition="0"}'
        values: 500+0x20
      - series: 'kafka_consumergroup_current_offset{job="highwater", consumergroup="busy", topic="t", partition="0"}'
        values: 0+10x20
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="marker", topic="t", partition="0"}'
        values: 1+0x20
      - series: 'kafka_consumergroup_current_offset{job="highwater", consumergroup="marker", topic="t", partition="0"}'
        values: 7+0x20
      - series: 'kafka_consumergroup_lag{job="highwater", consumergroup="stuck", topic="t", partition="0"}'
        values: 2+0x20
      - series: 'kafka_consumergroup_current_offset{job="highwater", consumergroup="stuck", topic="t", partition="0"}'
        values: 7+0x20
    alert_rule_test:
      - {alertname: HighwaterConsumerStalled, eval_time: 9m, exp_alerts: []}
      - alertname: HighwaterConsumerStalled
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning, consumergroup: stuck, topic: t, partition: "0"}
            exp_annotations:
              summary: "Group stuck makes no progress in t-0."

  # Shards load at startup; later they stop responding; later groups are omitted.
  - interval: 1m
    input_series:
      - series: 'highwater_consumergroups_complete{job="highwater"}'
        values: 0 0 1+0x12 0+0x10 1+0x12
      - series: 'highwater_consumergroups_omitted{job="highwater"}'
        values: 0+0x27 4+0x10
    alert_rule_test:
      - {alertname: HighwaterLagMetricsIncomplete, eval_time: 1m, exp_alerts: []}
      - {alertname: HighwaterLagMetricsIncomplete, eval_time: 14m, exp_alerts: []}
      - {alertname: HighwaterLagMetricsIncomplete, eval_time: 27m, exp_alerts: []}
      - alertname: HighwaterLagMetricsIncomplete
        eval_time: 25m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "Some groups have no lag metrics, so the lag alerts do not cover them."
      - alertname: HighwaterLagMetricsIncomplete
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "Some groups have no lag metrics, so the lag alerts do not cover them."

  # A transaction starts to hang.
  - interval: 1m
    input_series:
      - series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="highwater"}'
        values: 0+0x6 1+0x5
    alert_rule_test:
      - {alertname: HighwaterTransactionHanging, eval_time: 6m, exp_alerts: []}
      - {alertname: HighwaterTransactionHanging, eval_time: 11m, exp_alerts: []}
      - alertname: HighwaterTransactionHanging
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "Partitions with a hanging transaction: 1."

  # A certificate reaches its last 14 days and is renewed. An expired authority does not count.
  - interval: 1m
    input_series:
      - series: 'highwater_tls_certificate_expiry_seconds{job="highwater",listener="SSL",store="keystore"}'
        values: 1209720-60x10 7776000-60x5
      - series: 'highwater_tls_certificate_expiry_seconds{job="highwater",listener="SSL",store="truststore"}'
        values: 0-60x16
    alert_rule_test:
      - {alertname: HighwaterCertificateExpiring, eval_time: 7m, exp_alerts: []}
      - {alertname: HighwaterCertificateExpiring, eval_time: 12m, exp_alerts: []}
      - alertname: HighwaterCertificateExpiring
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: highwater, listener: SSL, store: keystore, severity: warning}
            exp_annotations:
              summary: "A certificate of listener SSL expires within 14 days."

  # A store is unusable for a moment while it is replaced, and later for good.
  - interval: 1m
    input_series:
      - series: 'highwater_tls_reload_failed{job="highwater",listener="SSL"}'
        values: 0 1 0+0x5 1+0x8
    alert_rule_test:
      - {alertname: HighwaterCertificateReloadFailing, eval_time: 7m, exp_alerts: []}
      - alertname: HighwaterCertificateReloadFailing
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: highwater, listener: SSL, severity: warning}
            exp_annotations:
              summary: "Listener SSL cannot load its changed stores."

  # Both groups always have waiting dead letters, but only one fails to write them.
  - interval: 1m
    input_series:
      - series: 'highwater_share_dead_letters_waiting{job="highwater",consumergroup="busy"}'
        values: 3+0x10
      - series: 'highwater_share_dead_letter_failures_total{job="highwater",consumergroup="busy"}'
        values: 1+0x10
      - series: 'highwater_share_dead_letters_waiting{job="highwater",consumergroup="stuck"}'
        values: 3+0x10
      - series: 'highwater_share_dead_letter_failures_total{job="highwater",consumergroup="stuck"}'
        values: 1+2x10
    alert_rule_test:
      - {alertname: HighwaterDeadLettersStuck, eval_time: 3m, exp_alerts: []}
      - alertname: HighwaterDeadLettersStuck
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: highwater, consumergroup: stuck, severity: warning}
            exp_annotations:
              summary: "The dead letters of share group stuck cannot be written."

  # A target is missing for a moment, and later for good.
  - interval: 1m
    input_series:
      - series: 'highwater_schedule_blocked_targets{job="highwater"}'
        values: 0 1 0+0x5 1+0x8
    alert_rule_test:
      - {alertname: HighwaterScheduleTargetBlocked, eval_time: 7m, exp_alerts: []}
      - alertname: HighwaterScheduleTargetBlocked
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "Scheduled records cannot be written to their target."

  # One upload fails, and later all do.
  - interval: 1m
    input_series:
      - series: 'highwater_tier_failures_total{job="highwater"}'
        values: 0 1+0x18 2+30x15
    alert_rule_test:
      - {alertname: HighwaterTieringFailing, eval_time: 12m, exp_alerts: []}
      - {alertname: HighwaterTieringFailing, eval_time: 25m, exp_alerts: []}
      - alertname: HighwaterTieringFailing
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "Segments cannot be uploaded to the object store, or deleted there."

  # All writes are fast for 20 minutes, then half of them take more than a second.
  - interval: 1m
    input_series:
      - series: 'highwater_wal_put_seconds_bucket{job="highwater", le="1"}'
        values: 0+100x20 2050+50x20
      - series: 'highwater_wal_put_seconds_bucket{job="highwater", le="2.5"}'
        values: 0+100x41
      - series: 'highwater_wal_put_seconds_bucket{job="highwater", le="+Inf"}'
        values: 0+100x41
    alert_rule_test:
      - {alertname: HighwaterWriteAheadLogSlow, eval_time: 25m, exp_alerts: []}
      - alertname: HighwaterWriteAheadLogSlow
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "The 99th percentile of a cluster's writes to the object store is above 1 s."

  # Two partitions change their leader, and later one finds none.
  - interval: 1m
    input_series:
      - series: 'kafka_topic_partition_leader{job="highwater", instance="a", topic="t", partition="0"}'
        values: 0 -1 1 1 1 -1 -1 -1
      - series: 'kafka_topic_partition_leader{job="highwater", instance="b", topic="t", partition="0"}'
        values: 0 -1 1 1 1 -1 -1 -1
      - series: 'kafka_topic_partition_leader{job="highwater", instance="a", topic="t", partition="1"}'
        values: 1 -1 0+0x5
    alert_rule_test:
      - {alertname: HighwaterPartitionsLeaderless, eval_time: 2m, exp_alerts: []}
      - alertname: HighwaterPartitionsLeaderless
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: highwater, topic: t, severity: critical}
            exp_annotations:
              summary: "Partitions of t without a leader: 1."

  # A broker restarts, and later leaves for good.
  - interval: 1m
    input_series:
      - series: 'kafka_brokers{job="highwater", instance="a"}'
        values: 3 2 2 3+0x6 2+0x70
      - series: 'kafka_brokers{job="highwater", instance="b"}'
        values: 3 _ _ 3+0x6 stale
    alert_rule_test:
      - {alertname: HighwaterBrokersMissing, eval_time: 8m, exp_alerts: []}
      - alertname: HighwaterBrokersMissing
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "Brokers that have left the cluster within the last hour: 1."
      - {alertname: HighwaterBrokersMissing, eval_time: 75m, exp_alerts: []}

  # The backup after the first one fails.
  - interval: 4m
    input_series:
      - series: 'highwater_backup_newest_timestamp_seconds{job="highwater"}'
        values: 60+0x420
    alert_rule_test:
      - {alertname: HighwaterBackupTooOld, eval_time: 26h30m, exp_alerts: []}
      - alertname: HighwaterBackupTooOld
        eval_time: 27h30m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: No complete backup has been taken for more than 26 hours.

  # A burst that the mirror catches up with; lag at the threshold; lag beyond it.
  - interval: 1m
    input_series:
      - series: 'highwater_mirror_lag_records{job="highwater"}'
        values: 50000+0x8 10000+0x14 10001+0x11
    alert_rule_test:
      - {alertname: HighwaterMirrorLagHigh, eval_time: 8m, exp_alerts: []}
      - {alertname: HighwaterMirrorLagHigh, eval_time: 23m, exp_alerts: []}
      - {alertname: HighwaterMirrorLagHigh, eval_time: 33m, exp_alerts: []}
      - alertname: HighwaterMirrorLagHigh
        eval_time: 34m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "The mirror is more than 10,000 offsets behind its source."

  # The last complete refresh is at the start.
  - interval: 1m
    input_series:
      - series: 'highwater_mirror_refresh_age_seconds{job="highwater"}'
        values: 0+60x12
    alert_rule_test:
      - {alertname: HighwaterMirrorRefreshStale, eval_time: 10m, exp_alerts: []}
      - alertname: HighwaterMirrorRefreshStale
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "The mirror has completed no refresh of topics, configs, offsets and ACLs for 10 minutes."

  # Partitions count as failed while `mirror start` runs; later a topic fails.
  - interval: 1m
    input_series:
      - series: 'highwater_mirror_partitions{job="highwater", state="failed"}'
        values: 0 6 0 0 3 3
      - series: 'highwater_mirror_partitions{job="highwater", state="mirroring"}'
        values: 6 0 6 6 3 3
    alert_rule_test:
      - {alertname: HighwaterMirrorPartitionsFailed, eval_time: 1m, exp_alerts: []}
      - {alertname: HighwaterMirrorPartitionsFailed, eval_time: 3m, exp_alerts: []}
      - alertname: HighwaterMirrorPartitionsFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: highwater, state: failed, severity: warning}
            exp_annotations:
              summary: "Partitions whose mirroring has failed: 3."

  # The broker is restarted without its mirror's file.
  - interval: 1m
    input_series:
      - series: 'highwater_mirror_partitions{job="highwater", state="paused"}'
        values: 0 6+0x16
    alert_rule_test:
      - {alertname: HighwaterMirrorPartitionsPaused, eval_time: 15m, exp_alerts: []}
      - alertname: HighwaterMirrorPartitionsPaused
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: highwater, state: paused, severity: warning}
            exp_annotations:
              summary: "Read-only partitions that are not being mirrored: 6."

  # The source restarts, and later a right is revoked.
  - interval: 1m
    input_series:
      - series: 'highwater_mirror_errors{job="highwater", cause="unreachable"}'
        values: 7+0x3 0+0x8
      - series: 'highwater_mirror_errors{job="highwater", cause="authorization"}'
        values: 0+0x5 1+0x6
    alert_rule_test:
      - {alertname: HighwaterMirrorErrors, eval_time: 3m, exp_alerts: []}
      - {alertname: HighwaterMirrorErrors, eval_time: 10m, exp_alerts: []}
      - alertname: HighwaterMirrorErrors
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: highwater, cause: authorization, severity: warning}
            exp_annotations:
              summary: "The mirror is held up, with the cause authorization."

  # The source's retention overtakes the mirror once.
  - interval: 1m
    input_series:
      - series: 'highwater_mirror_missed_offsets_total{job="highwater"}'
        values: 0+0x4 500+0x70
    alert_rule_test:
      - {alertname: HighwaterMirrorMissedRecords, eval_time: 4m, exp_alerts: []}
      - {alertname: HighwaterMirrorMissedRecords, eval_time: 70m, exp_alerts: []}
      - alertname: HighwaterMirrorMissedRecords
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "The source has deleted records before the mirror copied them."
