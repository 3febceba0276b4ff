# A complete local installation with the demo tasks, at http://127.0.0.1:8080. See docs/operations/kubernetes.md.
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
      # The pod network of kind-config.yaml, which includes Traefik.
      - LEASEFORGE_TRUSTED_PROXIES=10.244.0.0/16
patches:
  # A smaller Redis, to fit on a laptop.
  - path: small-redis.yaml
