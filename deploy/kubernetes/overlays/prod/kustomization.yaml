# For production: a copy of this folder is yours. Put your names in place of example.com and of the addresses; the Secrets
# are made in the cluster (docs/operations/kubernetes.md), none is kept here. Redis is elsewhere and spoken to over TLS.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
resources:
  - ../../base/application
  - network-policies.yaml
components:
  # Remove this line if the cluster runs ingress-nginx.
  - ../../components/traefik
  # The gateway, the journal and alerts if you need them, the others once their operators are in the cluster:
  # - ../../components/gateway
  # - ../../components/journal
  # - ../../components/alerts
  # - ../../components/monitoring
  # - ../../components/keda
  # For an upgrade that changes the data layout:
  # - ../../components/migrate
images:
  # With `digest: sha256:...` in place of newTag an image cannot be another one tomorrow.
  - name: leaseforge-server
    newName: registry.example.com/leaseforge-server
    newTag: 1.3.0.dev0
  # Yours, made FROM leaseforge-worker (docs/operations/containers.md).
  - name: leaseforge-worker
    newName: registry.example.com/mytasks-worker
    newTag: 1.3.0.dev0
configMapGenerator:
  - name: leaseforge-server
    behavior: merge
    literals:
      - LEASEFORGE_ENVIRONMENT=production
      - LEASEFORGE_WEB_URL=https://jobs.example.com
      # Where the pods of the Ingress controller have their addresses: X-Forwarded-For of others is not believed.
      - LEASEFORGE_TRUSTED_PROXIES=10.244.0.0/16
  - name: leaseforge-worker
    behavior: merge
    literals:
      - LEASEFORGE_WORKER_QUEUES=default
patches:
  - path: ingress.yaml
  - path: worker.yaml
