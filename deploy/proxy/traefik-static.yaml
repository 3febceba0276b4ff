# Traefik's static configuration. Put traefik.yaml, the dynamic configuration, in the directory named below.

entryPoints:
  web:
    address: ":80"
    http:
      redirections:
        entryPoint:
          to: websecure
          scheme: https
  websecure:
    # Traefik drops a client's X-Forwarded-* headers, unless `forwardedHeaders` trusts that client.
    address: ":443"
providers:
  file:
    directory: /etc/traefik/dynamic
certificatesResolvers:
  default:
    acme:
      email: you@example.com
      storage: /var/lib/traefik/acme.json
      tlsChallenge: {}
