# Prometheus configuration for compose.yaml. Scrapes every `server`, `worker` and `gateway` container.
# Keep the job names: the alert rules and the dashboard in ../observability use them.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - /etc/prometheus/rules/*.yml

scrape_configs:
  - job_name: leaseforge-server
    authorization: {credentials_file: /run/secrets/metrics_token}
    dns_sd_configs: [{names: [server], type: A, port: 8080, refresh_interval: 10s}]

  # Each container runs one process. If worker.env sets LEASEFORGE_WORKER_PROCESSES, add a line for each port after 8081.
  - job_name: leaseforge-worker
    authorization: {credentials_file: /run/secrets/metrics_token}
    dns_sd_configs: [{names: [worker], type: A, port: 8081, refresh_interval: 10s}]

  # Has targets only with the profile `grpc`.
  - job_name: leaseforge-gateway
    authorization: {credentials_file: /run/secrets/metrics_token}
    dns_sd_configs: [{names: [gateway], type: A, port: 8083, refresh_interval: 10s}]

# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["alertmanager:9093"]
