# Like traefik-prefix.yaml, but strips the prefix. The server has its own /jobs route, so it needs X-Forwarded-Prefix
# to detect a stripped path. Traefik sets that header. The server accepts it only from LEASEFORGE_TRUSTED_PROXIES.

http:
  routers:
    leaseforge:
      rule: "Host(`www.example.com`) && (Path(`/jobs`) || PathPrefix(`/jobs/`)) && !PathRegexp(`^/jobs/(livez|health|ready|metrics)/*$`)"
      entryPoints: [websecure]
      middlewares: [leaseforge-without-prefix]
      service: leaseforge
      tls:
        certResolver: default
  middlewares:
    leaseforge-without-prefix:
      stripPrefix:
        prefixes: [/jobs]
