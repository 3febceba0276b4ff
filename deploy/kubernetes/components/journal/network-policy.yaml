apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: server-to-postgres
  namespace: leaseforge
  labels:
    app.kubernetes.io/part-of: leaseforge
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-server
  policyTypes: [Egress]
  egress:
    - to:
        # The addresses of your Postgres.
        - ipBlock:
            cidr: 10.20.0.0/24
      ports:
        - {protocol: TCP, port: 5432}
