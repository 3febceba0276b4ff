apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: leaseforge
  annotations:
    # To let cert-manager create the TLS Secret below, add: cert-manager.io/cluster-issuer: letsencrypt
    traefik.ingress.kubernetes.io/router.entrypoints: websecure
    traefik.ingress.kubernetes.io/router.tls: "true"
    # Used instead of the two annotations above if you remove components/traefik.
    nginx.ingress.kubernetes.io/force-ssl-redirect: "true"
spec:
  tls:
    - hosts: [jobs.example.com]
      secretName: leaseforge-tls
  rules:
    - host: jobs.example.com
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: leaseforge-server
                port:
                  name: http
