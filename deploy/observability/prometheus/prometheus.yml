# Prometheus configuration for one installation. Keep the job names: the alert rules and the dashboard use them.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The URL of your copy of docs/runbook, for links in alerts. Without it, alerts show the file name.
  # external_labels:
  #   runbooks: https://git.example.com/leaseforge/docs/runbook

rule_files:
  - rules/*.yml

scrape_configs:
  # List every server. Each reports its own metrics as well as those of the installation.
  - job_name: leaseforge-server
    static_configs:
      - targets: ["localhost:8080"]
    # With LEASEFORGE_METRICS_TOKEN:
    # authorization:
    #   credentials_file: /run/secrets/metrics-token

  # List every worker. With `--processes 2`, list the parent (port 8081) and both processes (8082 and 8083).
  - job_name: leaseforge-worker
    static_configs:
      - targets: ["localhost:8081"]

  # List every gRPC gateway, if you run any.
  # - job_name: leaseforge-gateway
  #   static_configs:
  #     - targets: ["localhost:8083"]

# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["localhost:9093"]
