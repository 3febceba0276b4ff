# A template for production, with an external Redis over TLS. Copy this folder, and replace example.com and the
# IP addresses. It contains no Secrets: create them in the cluster (docs/operations/kubernetes.md).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
resources:
  - ../../base/application
  - network-policies.yaml
components:
  # Remove this line if the cluster runs ingress-nginx.
  - ../../components/traefik
  # Optional components. `monitoring` needs the Prometheus operator, and `keda` needs KEDA and `monitoring`:
  # - ../../components/gateway
  # - ../../components/journal
  # - ../../components/alerts
  # - ../../components/monitoring
  # - ../../components/keda
  # For an upgrade that changes the data layout:
  # - ../../components/migrate
images:
  # To pin an image, replace newTag with `digest: sha256:...`.
  - name: leaseforge-server
    newName: registry.example.com/leaseforge-server
    newTag: 3.0.0
  # Your image, based on leaseforge-worker (docs/operations/containers.md).
  - name: leaseforge-worker
    newName: registry.example.com/mytasks-worker
    newTag: 3.0.0
configMapGenerator:
  - name: leaseforge-server
    behavior: merge
    literals:
      - LEASEFORGE_ENVIRONMENT=production
      - LEASEFORGE_WEB_URL=https://jobs.example.com
      # The pod network of the Ingress controller. X-Forwarded-For from other addresses is ignored.
      - LEASEFORGE_TRUSTED_PROXIES=10.244.0.0/16
  - name: leaseforge-worker
    behavior: merge
    literals:
      - LEASEFORGE_WORKER_QUEUES=default
patches:
  - path: ingress.yaml
  - path: worker.yaml
