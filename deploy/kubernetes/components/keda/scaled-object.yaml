# KEDA uses the trigger that needs the most workers. Both triggers select this Deployment by the label `job`.
# If server or worker metrics are missing, both queries return nothing and the replica count does not change.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: leaseforge-worker
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-worker
    app.kubernetes.io/part-of: leaseforge
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: leaseforge-worker
  # Two replicas survive the loss of a node. Scaling to zero would fire the alerts.
  minReplicaCount: 2
  maxReplicaCount: 20
  pollingInterval: 15
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          # Scales down only after five minutes of low load.
          stabilizationWindowSeconds: 300
  triggers:
    - type: prometheus
      name: depth
      # Ready jobs in the queues that these workers serve. More workers cannot help a paused or limited queue.
      metricType: AverageValue
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        query: >-
          sum(
          max by (queue) (
          leaseforge_queue_ready{namespace="leaseforge"} * (1 - leaseforge_queue_paused) * (1 - leaseforge_queue_limited)
          )
          and on (queue) leaseforge_worker_queue_info{namespace="leaseforge", job="leaseforge-worker"}
          )
        # Target of ready jobs per worker. Set it to the number of jobs that one worker finishes in a minute.
        threshold: "100"
        ignoreNullValues: "false"
    - type: prometheus
      name: busy
      # The fraction of busy slots. This prevents scaling down busy workers, and adds 25% while all slots are busy.
      metricType: Value
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        query: >-
          sum(leaseforge_active_workers{namespace="leaseforge", job="leaseforge-worker"})
          / sum(leaseforge_worker_slots{namespace="leaseforge", job="leaseforge-worker"})
          and on () leaseforge_queue_ready{namespace="leaseforge"}
        threshold: "0.8"
        ignoreNullValues: "false"
