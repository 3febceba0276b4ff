# All of it on one machine, with the demo tasks, at http://127.0.0.1:8080. docs/operations/kubernetes.md has the commands.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
resources:
  - ../../base
components:
  - ../../components/traefik
  # The gRPC gateway, if you need it:
  # - ../../components/gateway
configMapGenerator:
  - name: leaseforge-server
    behavior: merge
    literals:
      - LEASEFORGE_ENVIRONMENT=kind
      - LEASEFORGE_WEB_URL=http://127.0.0.1:8080
      # The pods of kind-config.yaml, Traefik among them.
      - LEASEFORGE_TRUSTED_PROXIES=10.244.0.0/16
patches:
  # A laptop has no room to spare.
  - path: small-redis.yaml
