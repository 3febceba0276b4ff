# Copy this file to /etc/grafana/provisioning/datasources.
# Set PROMETHEUS_URL in Grafana's environment, for example to http://prometheus:9090.
apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: $PROMETHEUS_URL
    isDefault: true
    jsonData:
      timeInterval: 15s
