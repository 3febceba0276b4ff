# For ingress-nginx, so that overlays written for it keep working. The shipped overlays add components/traefik.
# An overlay sets the host and the certificate. docs/operations/one-machine.md lists what a proxy must do.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: leaseforge
  labels:
    app.kubernetes.io/name: leaseforge-server
  annotations:
    # 1,000 jobs in one request are 16 MiB at most.
    nginx.ingress.kubernetes.io/proxy-body-size: 17m
    # Event streams: passed on line by line. They speak every 10 s, so the usual 60 s of patience are enough.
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
