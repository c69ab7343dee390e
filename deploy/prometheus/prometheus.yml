# Monitors one Kelp cluster. See docs/how-to/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job per cluster. The alerts and the dashboard tell clusters apart by the job label.
  - job_name: kelp
    http_sd_configs:
      # The dashboard port of a monitor. Repeat this entry for each monitor; Prometheus merges
      # identical targets. For kelp up without --tls, use http:// and remove tls_config.
      - url: https://127.0.0.1:9080/v1/prometheus/targets
        refresh_interval: 15s
        authorization:
          type: Bearer # Prometheus 2.42 has no default here
          credentials_file: kelp-token # from kelp auth prometheus-token
        tls_config:
          ca_file: kelp-ca.pem # from kelp auth ca
