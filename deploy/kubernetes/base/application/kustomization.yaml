apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
# The label is not added to selectors. Network policies would then stop matching other pods, such as DNS.
labels:
  - pairs:
      app.kubernetes.io/part-of: leaseforge
    includeTemplates: true
resources:
  - namespace.yaml
  - service-accounts.yaml
  - server.yaml
  - server-scaling.yaml
  - worker.yaml
  - worker-scaling.yaml
  - ingress.yaml
  - network-policies.yaml
# Changing a setting changes the ConfigMap's name, which rolls out new pods.
configMapGenerator:
  - name: leaseforge-server
    literals:
      - LEASEFORGE_API_ADDR=:8080
      - LEASEFORGE_LOG_FORMAT=json
      # A stopping server accepts requests for this long, until the Ingress controller has removed it.
      - LEASEFORGE_STOP_DELAY=10
  - name: leaseforge-worker
    literals:
      - LEASEFORGE_METRICS_ADDR=:8081
      - LEASEFORGE_LOG_FORMAT=json
      - LEASEFORGE_WORKER_QUEUES=*
images:
  - name: leaseforge-server
    newTag: 3.0.0
  - name: leaseforge-worker
    newTag: 3.0.0
