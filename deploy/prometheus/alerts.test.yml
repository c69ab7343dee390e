# Run with: promtool test rules alerts.test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m

tests:
  - name: an error fires after a minute, and a warning after fifteen
    interval: 1m
    input_series:
      - series: kelp_cluster_health_check{job="kelp", code="OSD_FULL", status="HEALTH_ERR"}
        values: 0x4 1x30
      - series: kelp_cluster_health_check{job="kelp", code="PG_DEGRADED", status="HEALTH_WARN"}
        values: 0x4 1x30
      - series: kelp_cluster_health_check{job="kelp", code="OSD_DOWN", status="HEALTH_WARN"}
        values: 1x35
    alert_rule_test:
      - { alertname: KelpHealthError, eval_time: 5m, exp_alerts: [] }
      - alertname: KelpHealthError
        eval_time: 7m
        exp_alerts:
          - exp_labels: { job: kelp, code: OSD_FULL, severity: critical }
            exp_annotations:
              summary: Health check OSD_FULL is failing. Run kelp health --detail.
              runbook: docs/reference/health.md#osd_full
      - { alertname: KelpHealthWarning, eval_time: 19m, exp_alerts: [] }
      - alertname: KelpHealthWarning
        eval_time: 21m
        exp_alerts:
          - exp_labels: { job: kelp, code: PG_DEGRADED, severity: warning }
            exp_annotations:
              summary: Health check PG_DEGRADED has a warning. Run kelp health --detail.
              runbook: docs/reference/health.md#pg_degraded

  - name: a down OSD fires until OSD_DOWN is muted, and is not also reported as unreachable
    interval: 1m
    input_series:
      - series: kelp_cluster_osd_up{job="kelp", osd="osd.0", osd_host="h0"}
        values: 1x20
      - series: kelp_cluster_osd_up{job="kelp", osd="osd.1", osd_host="h1"}
        values: 1x4 0x15
      - series: up{job="kelp", daemon="osd.1", daemon_kind="osd", host="h1"}
        values: 1x4 0x15
      - series: kelp_cluster_health_check{job="kelp", code="OSD_DOWN", status="HEALTH_WARN"}
        values: 0x4 1x9 0x5
    alert_rule_test:
      - { alertname: KelpOsdDown, eval_time: 6m, exp_alerts: [] }
      - alertname: KelpOsdDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: { job: kelp, osd: osd.1, osd_host: h1, severity: warning }
            exp_annotations:
              summary: osd.1 on h1 is down.
              runbook: docs/reference/health.md#osd_down
      - { alertname: KelpOsdDown, eval_time: 16m, exp_alerts: [] }
      - { alertname: KelpDaemonUnreachable, eval_time: 14m, exp_alerts: [] }

  - name: growth fires, but neither constant usage nor the first writes to an empty cluster do
    interval: 1m
    input_series:
      - series: kelp_cluster_capacity_bytes{job="kelp"}
        values: 10000x240
      - series: kelp_cluster_used_bytes{job="kelp"}
        values: 6000x120 6000+5x120
      - series: kelp_cluster_capacity_bytes{job="new"}
        values: 10000x240
      - series: kelp_cluster_used_bytes{job="new"}
        values: 0+10x240
    alert_rule_test:
      - { alertname: KelpClusterFillingUp, eval_time: 2h, exp_alerts: [] }
      - alertname: KelpClusterFillingUp
        eval_time: 4h
        exp_alerts:
          - exp_labels: { job: kelp, severity: warning }
            exp_annotations:
              summary: At the rate of the last six hours, the disks will be full within three days.
              runbook: docs/reference/health.md#osd_nearfull

  - name: one dead monitor is unreachable, and the loss of the others ends the quorum
    interval: 1m
    input_series:
      - series: up{job="kelp", daemon="mon.1", daemon_kind="monitor", host="h1"}
        values: 0x20
      - series: up{job="kelp", daemon="mon.2", daemon_kind="monitor", host="h1"}
        values: 1x20
      - series: kelp_monitor_serving{job="kelp", daemon="mon.2"}
        values: 1x9 0x10
      - series: kelp_controller_active{job="kelp", daemon="mon.2"}
        values: 1x9 0x10
    alert_rule_test:
      - { alertname: KelpDaemonUnreachable, eval_time: 4m, exp_alerts: [] }
      - alertname: KelpDaemonUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: kelp, daemon: mon.1, host: h1, severity: warning }
            exp_annotations:
              summary: Prometheus cannot scrape mon.1 on h1.
              runbook: docs/how-to/troubleshooting.md#prometheus-cannot-reach-a-daemon
      - { alertname: KelpQuorumLost, eval_time: 9m, exp_alerts: [] }
      - alertname: KelpQuorumLost
        eval_time: 12m
        exp_alerts:
          - exp_labels: { job: kelp, severity: critical }
            exp_annotations:
              summary: No monitor is serving clients.
              runbook: docs/reference/health.md#mon_down
      - { alertname: KelpNoActiveController, eval_time: 11m, exp_alerts: [] }
      - alertname: KelpNoActiveController
        eval_time: 13m
        exp_alerts:
          - exp_labels: { job: kelp, severity: critical }
            exp_annotations:
              summary: No controller is active, so failures are neither handled nor reported.
              runbook: docs/how-to/troubleshooting.md#no-controller-is-active
      - { alertname: KelpNoTargets, eval_time: 15m, exp_alerts: [] }

  - name: the old address of a restarted daemon does not fire
    interval: 1m
    input_series:
      - series: up{job="kelp", daemon="osd.1", daemon_kind="osd", host="h1", instance="old"}
        values: 0x10
      - series: up{job="kelp", daemon="osd.1", daemon_kind="osd", host="h1", instance="new"}
        values: 1x10
    alert_rule_test:
      - { alertname: KelpDaemonUnreachable, eval_time: 10m, exp_alerts: [] }

  - name: a cluster on Apache ZooKeeper has no monitors, and need not have gateways
    interval: 1m
    input_series:
      - series: up{job="kelp", daemon="controller.a", daemon_kind="controller", host="h1"}
        values: 1x10
      - series: kelp_controller_active{job="kelp"}
        values: 1x10
    alert_rule_test:
      - { alertname: KelpQuorumLost, eval_time: 10m, exp_alerts: [] }
      - { alertname: KelpNoActiveController, eval_time: 10m, exp_alerts: [] }
      - { alertname: KelpNoGateway, eval_time: 10m, exp_alerts: [] }

  - name: a replaced gateway does not fire, but the loss of the last one does
    interval: 1m
    input_series:
      - series: up{job="kelp", daemon="gateway.a", daemon_kind="gateway", host="h1"}
        values: 1x4 stale
      - series: up{job="kelp", daemon="gateway.b", daemon_kind="gateway", host="h1"}
        values: _x5 1x9 stale
    alert_rule_test:
      - { alertname: KelpNoGateway, eval_time: 14m, exp_alerts: [] }
      - alertname: KelpNoGateway
        eval_time: 18m
        exp_alerts:
          - exp_labels: { job: kelp, severity: critical }
            exp_annotations:
              summary: No S3 gateway is running.
              runbook: docs/how-to/troubleshooting.md#cannot-connect

  - name: service discovery returns nothing
    interval: 1m
    input_series:
      - series: up{job="other"}
        values: 1x10
    alert_rule_test:
      - alertname: KelpNoTargets
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: Service discovery has found no monitor or controller.
              runbook: docs/how-to/troubleshooting.md#prometheus-cannot-reach-a-daemon

  - name: the znode tree fills up
    interval: 1m
    input_series:
      - series: kelp_monitor_quota_bytes{job="kelp"}
        values: 100x40
      - series: kelp_monitor_quota_used_bytes{job="kelp"}
        values: 70x19 90x20
    alert_rule_test:
      - { alertname: KelpZnodeTreeNearFull, eval_time: 19m, exp_alerts: [] }
      - alertname: KelpZnodeTreeNearFull
        eval_time: 36m
        exp_alerts:
          - exp_labels: { job: kelp, severity: warning }
            exp_annotations:
              summary: The znode tree has reached 90% of its size limit.
              runbook: docs/how-to/troubleshooting.md#a-daemon-exits-with-an-error-code

  - name: server errors fire, but client errors and unsupported operations do not
    interval: 1m
    input_series:
      - series: kelp_s3_requests_total{job="kelp", status="200"}
        values: 0+60x40
      - series: kelp_s3_requests_total{job="kelp", status="404"}
        values: 0+60x40
      - series: kelp_s3_requests_total{job="kelp", status="501"}
        values: 0+60x40
      - series: kelp_s3_requests_total{job="kelp", status="503"}
        values: 0x20 60+60x19
    alert_rule_test:
      - { alertname: KelpS3Errors, eval_time: 20m, exp_alerts: [] }
      - alertname: KelpS3Errors
        eval_time: 35m
        exp_alerts:
          - exp_labels: { job: kelp, severity: critical }
            exp_annotations:
              summary: 25% of S3 requests fail with a server error.
              runbook: docs/how-to/troubleshooting.md#s3-requests-fail-or-are-slow

  - name: slow reads fire, but slow uploads do not
    interval: 1m
    input_series:
      - series: kelp_s3_request_seconds_bucket{job="kelp", operation="GetObject", le="1"}
        values: 0+60x20 1200x19
      - series: kelp_s3_request_seconds_bucket{job="kelp", operation="GetObject", le="5"}
        values: 0+60x40
      - series: kelp_s3_request_seconds_bucket{job="kelp", operation="GetObject", le="+Inf"}
        values: 0+60x40
      - series: kelp_s3_request_seconds_bucket{job="kelp", operation="PutObject", le="1"}
        values: 0x40
      - series: kelp_s3_request_seconds_bucket{job="kelp", operation="PutObject", le="5"}
        values: 0+60x40
      - series: kelp_s3_request_seconds_bucket{job="kelp", operation="PutObject", le="+Inf"}
        values: 0+60x40
    alert_rule_test:
      - { alertname: KelpS3SlowReads, eval_time: 20m, exp_alerts: [] }
      - alertname: KelpS3SlowReads
        eval_time: 35m
        exp_alerts:
          - exp_labels: { job: kelp, severity: warning }
            exp_annotations:
              summary: More than 1% of S3 reads take over a second to start.
              runbook: docs/how-to/troubleshooting.md#s3-requests-fail-or-are-slow

  - name: a certificate that expires after seven days and two hours
    interval: 1m
    input_series:
      - series: kelp_s3_certificate_expiry_timestamp_seconds{job="kelp", host="h1"}
        values: 612000x200
    alert_rule_test:
      - { alertname: KelpS3CertificateExpiring, eval_time: 2h, exp_alerts: [] }
      - alertname: KelpS3CertificateExpiring
        eval_time: 3h10m
        exp_alerts:
          - exp_labels: { job: kelp, host: h1, severity: warning }
            exp_annotations:
              summary: The HTTPS certificate of a gateway on h1 expires within a week.
              runbook: docs/how-to/troubleshooting.md#an-https-certificate-is-about-to-expire

  - name: dropped access log lines fire for ten minutes
    interval: 1m
    input_series:
      - series: kelp_s3_access_log_dropped_lines_total{job="kelp", host="h1"}
        values: 0x9 7x20
    alert_rule_test:
      - { alertname: KelpAccessLogDropping, eval_time: 9m, exp_alerts: [] }
      - alertname: KelpAccessLogDropping
        eval_time: 11m
        exp_alerts:
          - exp_labels: { job: kelp, host: h1, severity: warning }
            exp_annotations:
              summary: A gateway on h1 is dropping access log lines.
              runbook: docs/how-to/troubleshooting.md#access-log-lines-are-missing
      - { alertname: KelpAccessLogDropping, eval_time: 25m, exp_alerts: [] }

  - name: one NFS group fails over, another loses its only server, and a file system stays closed
    interval: 1m
    input_series:
      - series: kelp_nfs_active{job="kelp", group="a", host="h1"}
        values: 1x4 stale
      - series: kelp_nfs_active{job="kelp", group="a", host="h2"}
        values: 0x5 1x10
      - series: kelp_nfs_active{job="kelp", group="b", host="h1"}
        values: 1x4 stale
      - series: kelp_nfs_file_system_up{job="kelp", file_system="home"}
        values: 1x4 0x10
    alert_rule_test:
      - { alertname: KelpNoNfsServer, eval_time: 6m, exp_alerts: [] }
      - { alertname: KelpFileSystemDown, eval_time: 6m, exp_alerts: [] }
      - alertname: KelpNoNfsServer
        eval_time: 8m
        exp_alerts:
          - exp_labels: { job: kelp, group: b, severity: critical }
            exp_annotations:
              summary: No NFS server of group b is active.
              runbook: docs/how-to/troubleshooting.md#an-nfs-mount-hangs
      - alertname: KelpFileSystemDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: { job: kelp, file_system: home, severity: critical }
            exp_annotations:
              summary: The NFS server cannot open file system home.
              runbook: docs/how-to/troubleshooting.md#an-nfs-mount-hangs

  - name: one bucket's replication stalls
    interval: 1m
    input_series:
      - series: kelp_s3_replication_lag_seconds{job="kelp", bucket="photos", host="h1"}
        values: 0+60x30
      - series: kelp_s3_replication_lag_seconds{job="kelp", bucket="logs", host="h1"}
        values: 1x30
    alert_rule_test:
      - { alertname: KelpReplicationLagging, eval_time: 18m, exp_alerts: [] }
      - alertname: KelpReplicationLagging
        eval_time: 25m
        exp_alerts:
          - exp_labels: { job: kelp, bucket: photos, severity: warning }
            exp_annotations:
              summary: The copy of bucket photos is over 15 minutes behind.
              runbook: docs/reference/health.md#replication_delayed
