# A single Redis with an append-only file on a volume. A restart loses no data, but no jobs start meanwhile.
# Any edit of redis.conf or start-redis, even of a comment, renames the ConfigMap and restarts Redis.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
labels:
  - pairs:
      app.kubernetes.io/part-of: leaseforge
    includeTemplates: true
resources:
  - redis.yaml
  - network-policies.yaml
configMapGenerator:
  - name: leaseforge-redis
    files: [redis.conf, start-redis]
    options:
      labels:
        app.kubernetes.io/name: leaseforge-redis
images:
  - name: redis
    newTag: 8-alpine
