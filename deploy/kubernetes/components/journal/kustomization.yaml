# The Postgres journal: servers copy jobs to the Postgres named by the Secret leaseforge-journal (docs/operations/journal.md).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - network-policy.yaml
patches:
  - path: server.yaml
