apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: leaseforge
  annotations:
    # With cert-manager, which makes the Secret below: cert-manager.io/cluster-issuer: letsencrypt
    traefik.ingress.kubernetes.io/router.entrypoints: websecure
    traefik.ingress.kubernetes.io/router.tls: "true"
    # Takes their place without components/traefik.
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
