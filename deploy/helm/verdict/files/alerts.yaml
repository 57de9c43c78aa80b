# The chart fills in the label matchers that select the brokers of the release.
groups:
  - name: verdict
    rules:
      - alert: VerdictBrokerDown
        expr: up{$SELECTOR} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.pod }}.
      - alert: VerdictNoBrokers
        expr: absent(up{$SELECTOR})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has discovered no brokers for {{ $labels.job }}.
      - alert: VerdictBrokerCannotServe
        expr: >-
          verdict_health_problem{$SELECTOR,
          cause=~"storage_failed|disk_failing|bucket_unreachable|standby_unavailable|metadata_stalled|takeover_stalled|markers_stalled"} > 0
        labels: {severity: critical}
        annotations:
          summary: The broker {{ $labels.pod }} cannot serve its partitions because of {{ $labels.cause }}.
      - alert: VerdictClusterDegraded
        expr: verdict_health_problem{$SELECTOR, cause=~"disk_full|unreachable|peer_unreachable|isolated"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The broker {{ $labels.pod }} reports {{ $labels.cause }}, so some brokers may lead no partitions.
      - alert: VerdictDatabaseHasOneCopy
        expr: verdict_health_problem{$SELECTOR, cause="single_copy"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The database of the broker {{ $labels.pod }} has no synchronous standby, so a failover can lose records.
      - alert: VerdictBrokerOverloaded
        expr: verdict_overload{$SELECTOR} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Clients of the broker {{ $labels.pod }} wait for {{ $labels.resource }}.
      - alert: VerdictBrokerHasNoClients
        expr: >-
          kafka_server_socket_server_metrics_connection_count{$SELECTOR, listener="CLIENTS"} == 0
          and on (namespace, job) sum by (namespace, job)
          (kafka_server_socket_server_metrics_connection_count{$SELECTOR, listener="CLIENTS"}) >= 20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Clients use the other brokers, but none is connected to {{ $labels.pod }}. Check that they can reach it.
      - alert: VerdictCorruptData
        expr: verdict_corruption_unresolved{$SELECTOR} > 0
        labels: {severity: critical}
        annotations:
          summary: Data on {{ $labels.pod }} is corrupt or missing. The web console lists the affected ranges.
      - alert: VerdictOfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount{$SELECTOR} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The broker {{ $labels.pod }} reports offline partitions.
      - alert: VerdictDiskFull
        expr: verdict_disk_full{$SELECTOR} > 0
        labels: {severity: critical}
        annotations:
          summary: The broker {{ $labels.pod }} rejects Produce requests because its disk is full.
      - alert: VerdictStateNearLimit
        expr: verdict_state_bytes{$SELECTOR} / verdict_state_limit_bytes{$SELECTOR} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The broker {{ $labels.pod }} will soon reach its limit on {{ $labels.kind }}. Its console names the clients that create them.
      - alert: VerdictDiskAlmostFull
        expr: verdict_disk_free_bytes{$SELECTOR} / verdict_disk_total_bytes{$SELECTOR} < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the disk of {{ $labels.pod }} is free.
      - alert: VerdictBrokerNotJoined
        expr: verdict_cluster_joined{$SELECTOR} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The broker {{ $labels.pod }} has not joined its cluster. Check its access to the bucket.
      - alert: VerdictBucketSlow
        expr: verdict_bucket_lag_ms{$SELECTOR} > 2000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Writes on {{ $labels.pod }} wait more than 2 seconds for the bucket.
      - alert: VerdictTransactionBlocksConsumers
        expr: max by (namespace, job, topic) (verdict_last_stable_offset_held_seconds{$SELECTOR}) > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A transaction that has been idle for 15 minutes blocks read_committed consumers of {{ $labels.topic }}.
      # The lag of a healthy group also grows with its traffic, so the group must be five minutes behind as well:
      # its committed offset is below the end offset of five minutes ago. The minimum excludes transaction markers.
      # Dropping the pod keeps a partition's history when its group moves to another coordinator.
      - alert: VerdictConsumerLagGrowing
        expr: >-
          max by (namespace, job, consumergroup, topic) (
          max without (pod, instance) (kafka_consumergroup_lag{$SELECTOR} > 100)
          > max without (pod, instance) (kafka_consumergroup_lag{$SELECTOR} offset 10m)
          and max without (pod, instance) (kafka_consumergroup_current_offset{$SELECTOR})
          < max without (pod, instance) (kafka_consumergroup_current_offset{$SELECTOR} offset 5m
          + kafka_consumergroup_lag{$SELECTOR} offset 5m))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The group {{ $labels.consumergroup }} is more than 5 minutes behind in {{ $labels.topic }}, and its lag keeps growing.
      - alert: VerdictUnreadRecordsDeleted
        expr: verdict_unread_deleted_offsets{$SELECTOR} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Records of {{ $labels.topic }} were deleted before a consumer read them. The console names it.
      - alert: VerdictSaturated
        expr: rate(verdict_node_busy_seconds_total{$SELECTOR}[5m]) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The request handler of {{ $labels.pod }} is busy more than 90% of the time.
      - alert: VerdictServerErrors
        expr: >-
          rate(kafka_network_requestmetrics_errors_total{$SELECTOR,
          error=~"KAFKA_STORAGE_ERROR|NOT_ENOUGH_REPLICAS|UNKNOWN_SERVER_ERROR"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.request }} requests to {{ $labels.pod }} fail with {{ $labels.error }}."
      - alert: VerdictFailedAuthentications
        expr: rate(verdict_failed_authentications_total{$SELECTOR}[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Clients repeatedly fail to authenticate on the listener {{ $labels.listener }} of {{ $labels.pod }}.
      - alert: VerdictCertificateExpiresSoon
        expr: verdict_tls_certificate_expiry_timestamp_seconds{$SELECTOR} - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The certificate {{ $labels.subject }} on {{ $labels.pod }} expires within 14 days.
