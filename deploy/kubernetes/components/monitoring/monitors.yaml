apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: leaseforge-server
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-server
    app.kubernetes.io/part-of: leaseforge
    # By default, kube-prometheus-stack loads only monitors that have its Helm release name in this label.
    release: kube-prometheus-stack
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-server
  endpoints:
    - port: http
      path: /metrics
      interval: 15s
      scrapeTimeout: 10s
      authorization:
        credentials:
          name: leaseforge-metrics
          key: token
      relabelings:
        # The alert rules and the dashboard use this job name.
        - targetLabel: job
          replacement: leaseforge-server
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: leaseforge-pods
  namespace: leaseforge
  labels:
    app.kubernetes.io/part-of: leaseforge
    # By default, kube-prometheus-stack loads only monitors that have its Helm release name in this label.
    release: kube-prometheus-stack
spec:
  selector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: [leaseforge-worker, leaseforge-gateway]
  podMetricsEndpoints:
    - path: /metrics
      interval: 15s
      scrapeTimeout: 10s
      authorization:
        credentials:
          name: leaseforge-metrics
          key: token
      relabelings:
        # Scrapes the port of a worker or gateway, and the port of each additional worker process.
        - action: keep
          sourceLabels: [__meta_kubernetes_pod_container_port_name]
          regex: probes|process-\d+
        # The alert rules and the dashboard use this job name.
        - targetLabel: job
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]
