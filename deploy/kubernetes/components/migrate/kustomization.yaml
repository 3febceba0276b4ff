# A Job that runs `leaseforge migrate`. Add it for an upgrade that changes the data layout (docs/upgrading.md).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - job.yaml
