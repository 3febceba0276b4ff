# An example that adds your web application, with the Redis user for producers (docs/operations/containers.md).
services:
  application:
    image: my-application:1
    restart: unless-stopped
    depends_on:
      redis: {condition: service_healthy}
    environment:
      LEASEFORGE_REDIS_URL_FILE: /run/secrets/redis_url_producer
    secrets: [redis_url_producer]
    networks: [front, store]
    ports: ["127.0.0.1:8000:8000"]

secrets:
  redis_url_producer: {file: secrets/redis_url_producer}
