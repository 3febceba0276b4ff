apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: server-to-alert-receivers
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
        # The addresses of your mail servers and webhook receivers.
        - ipBlock:
            cidr: 10.30.0.0/24
      ports:
        - {protocol: TCP, port: 443}
        - {protocol: TCP, port: 465}
        - {protocol: TCP, port: 587}
