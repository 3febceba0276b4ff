apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: redis-from-its-clients
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-redis
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/name
                operator: In
                values: [leaseforge-server, leaseforge-worker, leaseforge-gateway]
        # Your application, in any namespace. It also needs the password of a Redis user.
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              leaseforge.io/client: "true"
      ports:
        - {protocol: TCP, port: redis}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: clients-to-redis
spec:
  podSelector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: [leaseforge-server, leaseforge-worker, leaseforge-gateway]
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: leaseforge-redis
      ports:
        - {protocol: TCP, port: redis}
---
# For your application in this namespace, where egress is denied by default.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: application-to-redis
spec:
  podSelector:
    matchLabels:
      leaseforge.io/client: "true"
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: leaseforge-redis
      ports:
        - {protocol: TCP, port: redis}
