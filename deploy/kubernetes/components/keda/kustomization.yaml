# Scales workers by job count instead of CPU. KEDA queries Prometheus, so this needs components/monitoring.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - scaled-object.yaml
patches:
  # KEDA creates its own autoscaler, and rejects a Deployment that already has one.
  # `kubectl apply` deletes nothing: in a running installation, run `kubectl -n leaseforge delete hpa leaseforge-worker`.
  - patch: |-
      $patch: delete
      apiVersion: autoscaling/v2
      kind: HorizontalPodAutoscaler
      metadata:
        name: leaseforge-worker
