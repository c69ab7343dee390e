# Alerts for Kelp. Runbook paths are relative to the root of the Kelp repository.
# After a change, run: promtool test rules alerts.test.yml
groups:
  - name: kelp-health
    rules:
      - alert: KelpHealthError
        expr: |
          max by (job, code) (kelp_cluster_health_check{status="HEALTH_ERR"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Health check {{ $labels.code }} is failing. Run kelp health --detail."
          runbook: docs/reference/health.md#{{ $labels.code | toLower }}

      # KelpOsdDown covers OSD_DOWN, with one alert per OSD.
      - alert: KelpHealthWarning
        expr: |
          max by (job, code) (kelp_cluster_health_check{status="HEALTH_WARN", code!="OSD_DOWN"}) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Health check {{ $labels.code }} has a warning. Run kelp health --detail."
          runbook: docs/reference/health.md#{{ $labels.code | toLower }}

      # The second condition makes this alert respect kelp health mute OSD_DOWN.
      - alert: KelpOsdDown
        expr: |
          max by (job, osd, osd_host) (kelp_cluster_osd_up) == 0
          and on (job) kelp_cluster_health_check{code="OSD_DOWN"} == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.osd }} on {{ $labels.osd_host }} is down."
          runbook: docs/reference/health.md#osd_down

      - alert: KelpClusterFillingUp
        expr: |
          predict_linear(max by (job) (kelp_cluster_used_bytes)[6h:5m], 3 * 86400)
          > max by (job) (kelp_cluster_capacity_bytes)
          and max by (job) (kelp_cluster_used_bytes / kelp_cluster_capacity_bytes) > 0.5
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "At the rate of the last six hours, the disks will be full within three days."
          runbook: docs/reference/health.md#osd_nearfull

  - name: kelp-daemons
    rules:
      - alert: KelpQuorumLost
        expr: |
          count by (job) (up{daemon_kind="monitor"})
          unless on (job) kelp_monitor_serving == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No monitor is serving clients."
          runbook: docs/reference/health.md#mon_down

      - alert: KelpNoActiveController
        expr: |
          count by (job) (up{daemon_kind=~"monitor|controller"})
          unless on (job) kelp_controller_active == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No controller is active, so failures are neither handled nor reported."
          runbook: docs/how-to/troubleshooting.md#no-controller-is-active

      # A dead gateway leaves service discovery, so this looks for gateways of the last day.
      - alert: KelpNoGateway
        expr: |
          count by (job) (last_over_time(up{daemon_kind="gateway"}[1d]))
          unless on (job) up{daemon_kind="gateway"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No S3 gateway is running."
          runbook: docs/how-to/troubleshooting.md#cannot-connect

      - alert: KelpNoNfsServer
        expr: |
          max by (job, group) (max_over_time(kelp_nfs_active[1d]))
          unless on (job, group) kelp_nfs_active == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No NFS server of group {{ $labels.group }} is active."
          runbook: docs/how-to/troubleshooting.md#an-nfs-mount-hangs

      - alert: KelpFileSystemDown
        expr: |
          max by (job, file_system) (kelp_nfs_file_system_up) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The NFS server cannot open file system {{ $labels.file_system }}."
          runbook: docs/how-to/troubleshooting.md#an-nfs-mount-hangs

      # The maximum hides the old address of a restarted daemon, which Prometheus keeps while one of
      # its discovery URLs is down.
      - alert: KelpDaemonUnreachable
        expr: |
          max by (job, daemon, host) (up{daemon_kind=~"monitor|controller|osd|gateway|nbd|nfs"}) == 0
          unless on (job, daemon) label_replace(kelp_cluster_osd_up == 0, "daemon", "$1", "osd", "(.+)")
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.daemon }} on {{ $labels.host }}."
          runbook: docs/how-to/troubleshooting.md#prometheus-cannot-reach-a-daemon

      - alert: KelpNoTargets
        expr: |
          absent(up{daemon_kind=~"monitor|controller"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Service discovery has found no monitor or controller."
          runbook: docs/how-to/troubleshooting.md#prometheus-cannot-reach-a-daemon

      - alert: KelpZnodeTreeNearFull
        expr: |
          max by (job) (kelp_monitor_quota_used_bytes / (kelp_monitor_quota_bytes > 0)) > 0.8
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The znode tree has reached {{ $value | humanizePercentage }} of its size limit."
          runbook: docs/how-to/troubleshooting.md#a-daemon-exits-with-an-error-code

  - name: kelp-s3
    rules:
      # Status 501 is the regular response to an unsupported operation.
      - alert: KelpS3Errors
        expr: |
          sum by (job) (rate(kelp_s3_requests_total{status=~"5..", status!="501"}[5m]))
          / sum by (job) (rate(kelp_s3_requests_total[5m])) > 0.01
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests fail with a server error."
          runbook: docs/how-to/troubleshooting.md#s3-requests-fail-or-are-slow

      # The latency of an upload depends on the client, so only reads are checked.
      - alert: KelpS3SlowReads
        expr: |
          histogram_quantile(0.99, sum by (job, le) (
            rate(kelp_s3_request_seconds_bucket{operation=~"GetObject|HeadObject"}[5m])
          )) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 1% of S3 reads take over a second to start."
          runbook: docs/how-to/troubleshooting.md#s3-requests-fail-or-are-slow

      - alert: KelpS3CertificateExpiring
        expr: |
          min by (job, host) (kelp_s3_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The HTTPS certificate of a gateway on {{ $labels.host }} expires within a week."
          runbook: docs/how-to/troubleshooting.md#an-https-certificate-is-about-to-expire

      - alert: KelpReplicationLagging
        expr: |
          max by (job, bucket) (kelp_s3_replication_lag_seconds) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The copy of bucket {{ $labels.bucket }} is over 15 minutes behind."
          runbook: docs/reference/health.md#replication_delayed

      - alert: KelpAccessLogDropping
        expr: |
          sum by (job, host) (increase(kelp_s3_access_log_dropped_lines_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A gateway on {{ $labels.host }} is dropping access log lines."
          runbook: docs/how-to/troubleshooting.md#access-log-lines-are-missing
