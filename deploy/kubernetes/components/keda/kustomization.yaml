# Scales workers by their jobs instead of their CPU. KEDA asks Prometheus, so this needs components/monitoring.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - scaled-object.yaml
patches:
  # KEDA makes an autoscaler of its own; it refuses a Deployment that has another one.
  # `kubectl apply` deletes nothing: in a running installation, run `kubectl -n leaseforge delete hpa leaseforge-worker`.
  - patch: |-
      $patch: delete
      apiVersion: autoscaling/v2
      kind: HorizontalPodAutoscaler
      metadata:
        name: leaseforge-worker
