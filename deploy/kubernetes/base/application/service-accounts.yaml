# The pods do not use the Kubernetes API. They get separate service accounts, with no permissions and no tokens.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leaseforge-server
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leaseforge-worker
automountServiceAccountToken: false
