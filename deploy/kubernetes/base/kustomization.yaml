# The application and a bundled Redis. For an external Redis, use only ./application in your overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: leaseforge
resources:
  - application
  - redis
