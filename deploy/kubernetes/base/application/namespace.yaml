apiVersion: v1
kind: Namespace
metadata:
  name: leaseforge
  labels:
    # Enforces the Pod Security Standard "restricted" for all pods in this namespace.
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/audit: restricted
    pod-security.kubernetes.io/warn: restricted
