# For ingress-nginx, so that overlays written for it keep working. The shipped overlays add components/traefik.
# An overlay sets the host and the certificate. docs/operations/one-machine.md lists what a proxy must do.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-server
  annotations:
    # A bulk request (up to 1,000 jobs) is at most 16 MiB.
    nginx.ingress.kubernetes.io/proxy-body-size: 17m
    # Event streams must not be buffered. They send a heartbeat every 10 s, so the default timeout of 60 s is enough.
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
spec:
  ingressClassName: nginx
  rules:
    - http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: leaseforge-server
                port:
                  name: http
