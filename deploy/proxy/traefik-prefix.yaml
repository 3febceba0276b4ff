# Leaseforge under a path prefix: https://www.example.com/jobs. Replace the router in traefik.yaml with this one.
# Keep the service of that file.
# The server needs LEASEFORGE_ROOT_PATH=/jobs and LEASEFORGE_WEB_URL=https://www.example.com/jobs.

http:
  routers:
    leaseforge:
      # PathPrefix(`/jobs`) alone would also match /jobs-archive.
      rule: "Host(`www.example.com`) && (Path(`/jobs`) || PathPrefix(`/jobs/`)) && !PathRegexp(`^/jobs/(livez|health|ready|metrics)/*$`)"
      entryPoints: [websecure]
      service: leaseforge
      tls:
        certResolver: default
