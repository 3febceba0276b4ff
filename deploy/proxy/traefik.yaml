# Leaseforge behind Traefik: its dynamic configuration, one of the files in the directory traefik-static.yaml names.
# docs/operations/one-machine.md says what the server has to be told.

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
        # With LEASEFORGE_STOP_DELAY=5 Traefik hears of a stop while requests are still taken.
        healthCheck:
          path: /ready
          interval: 2s
          timeout: 3s
