# Autoscaler and disruption budget for the gateways. Do not set `replicas` in the Deployment: it resets the count.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: leaseforge-gateway
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-gateway
    app.kubernetes.io/part-of: leaseforge
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: leaseforge-gateway
  minReplicas: 2
  maxReplicas: 6
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: 70
  behavior:
    scaleDown:
      # Scales down only after five minutes of low load.
      stabilizationWindowSeconds: 300
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: leaseforge-gateway
  namespace: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-gateway
    app.kubernetes.io/part-of: leaseforge
spec:
  maxUnavailable: 1
  # Unready pods can always be evicted, so that they do not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-gateway
