apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
# Not in selectors: it would find its way into those of other people's pods (DNS) in the network policies.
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
# A change of a setting changes the name, and so rolls out new pods.
configMapGenerator:
  - name: leaseforge-server
    literals:
      - LEASEFORGE_API_ADDR=:8080
      - LEASEFORGE_LOG_FORMAT=json
      # It goes on answering until the Ingress controllers have heard that it leaves.
      - LEASEFORGE_STOP_DELAY=10
  - name: leaseforge-worker
    literals:
      - LEASEFORGE_METRICS_ADDR=:8081
      - LEASEFORGE_LOG_FORMAT=json
      - LEASEFORGE_WORKER_QUEUES=*
      - LEASEFORGE_WORKER_CONCURRENCY=16
      - LEASEFORGE_DRAIN_SECONDS=30
images:
  - name: leaseforge-server
    newTag: 1.3.0.dev0
  - name: leaseforge-worker
    newTag: 1.3.0.dev0
