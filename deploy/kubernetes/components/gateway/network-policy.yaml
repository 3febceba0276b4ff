# To allow a client in any namespace, give its pods the label leaseforge-gateway-client: "true".
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: clients-to-gateway
  namespace: leaseforge
  labels:
    app.kubernetes.io/part-of: leaseforge
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: leaseforge-gateway
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              leaseforge-gateway-client: "true"
      ports:
        - {protocol: TCP, port: grpc}
