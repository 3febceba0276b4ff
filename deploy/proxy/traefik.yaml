# Leaseforge behind Traefik: the dynamic configuration. Put it in the directory that traefik-static.yaml names.
# docs/operations/one-machine.md lists the server's settings.

http:
  routers:
    leaseforge:
      rule: "Host(`jobs.example.com`) && !PathRegexp(`^/(livez|health|ready|metrics)/*$`)"
      entryPoints: [websecure]
      service: leaseforge
      tls:
        certResolver: default
  services:
    leaseforge:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:8080
          - url: http://127.0.0.1:8082
        # With LEASEFORGE_STOP_DELAY=5, Traefik removes a stopping server before that server refuses requests.
        healthCheck:
          path: /ready
          interval: 2s
          timeout: 3s
