# Copy this file to /etc/grafana/provisioning/dashboards. Copy the files in ../../dashboards to `path` below.
apiVersion: 1
providers:
  - name: leaseforge
    folder: Leaseforge
    type: file
    allowUiUpdates: false
    options:
      path: /var/lib/grafana/dashboards/leaseforge
