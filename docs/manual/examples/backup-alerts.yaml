# Prometheus rules for the metric that verdict-backup.service writes.
groups:
  - name: verdict-backup
    rules:
      - alert: VerdictBackupTooOld
        # The timer's interval of one day, plus two hours for the backup itself.
        expr: time() - verdict_backup_last_success_timestamp_seconds > 26 * 3600
        labels: {severity: critical}
        annotations:
          summary: No backup has succeeded on {{ $labels.instance }} for {{ $value | humanizeDuration }}.
      - alert: VerdictBackupMetricAbsent
        expr: absent(verdict_backup_last_success_timestamp_seconds)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: No backup has ever succeeded, or node_exporter does not report the time of the last one.
