# The trigger that asks for the most workers wins. Both count only the work of this Deployment: `job` is its name.
# If the metrics of the servers or of the workers are missing, both results are empty and the number stays.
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
  # Two, so that the loss of a node is not the loss of all. None would be cheaper and make the alerts fire.
  minReplicaCount: 2
  maxReplicaCount: 20
  pollingInterval: 15
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          # A lull of less than five minutes is not worth the drain.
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
        # Ready jobs for each worker: set it to what one of yours finishes in a minute.
        threshold: "100"
        ignoreNullValues: "false"
    - type: prometheus
      name: busy
      # The share of slots that run a job. It keeps busy workers, and adds a quarter more while all slots are full.
      metricType: Value
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        query: >-
          sum(leaseforge_active_workers{namespace="leaseforge", job="leaseforge-worker"})
          / sum(leaseforge_worker_slots{namespace="leaseforge", job="leaseforge-worker"})
          and on () leaseforge_queue_ready{namespace="leaseforge"}
        threshold: "0.8"
        ignoreNullValues: "false"
