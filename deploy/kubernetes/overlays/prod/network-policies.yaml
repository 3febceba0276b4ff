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
        # The addresses and ports of your Redis. docs/operations/kubernetes.md lists the ports of managed services and Sentinels.
        - ipBlock:
            cidr: 10.20.0.0/24
      ports:
        - {protocol: TCP, port: 6379}
---
# Allows outbound HTTPS, for single sign-on and for your tasks. Private networks and cloud metadata services stay blocked.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: https-out
spec:
  podSelector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: [leaseforge-server, leaseforge-worker]
  policyTypes: [Egress]
  egress:
    - to:
        - ipBlock:
            cidr: 0.0.0.0/0
            except: [10.0.0.0/8, 100.64.0.0/10, 169.254.0.0/16, 172.16.0.0/12, 192.168.0.0/16]
      ports:
        - {protocol: TCP, port: 443}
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
        # The addresses and ports of your Redis. docs/operations/kubernetes.md lists the ports of managed services and Sentinels.
        - ipBlock:
            cidr: 10.20.0.0/24
      ports:
        - {protocol: TCP, port: 6379}
