# Scrape targets and the alert rules of deploy/observability, for the Prometheus operator (kube-prometheus-stack).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - monitors.yaml
  - prometheus-rule.yaml
  - network-policy.yaml
