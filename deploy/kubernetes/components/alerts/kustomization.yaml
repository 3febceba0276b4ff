# Lets servers reach mail servers and private webhooks (docs/operations/kubernetes.md).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - network-policy.yaml
