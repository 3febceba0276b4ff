# Adds Postgres and turns on the journal, which copies jobs to it. See docs/operations/journal.md.
# docker compose --file compose.yaml --file journal.yaml up --detach
services:
  server:
    environment:
      LEASEFORGE_PG_DSN_FILE: /run/secrets/postgres_url
    secrets: [postgres_url]

  migrate:
    environment:
      LEASEFORGE_PG_DSN_FILE: /run/secrets/postgres_url
    secrets: [postgres_url]
    depends_on:
      postgres: {condition: service_healthy}

  postgres:
    image: ${POSTGRES_IMAGE:-postgres:17-alpine}
    restart: unless-stopped
    user: "70:70"
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    read_only: true
    tmpfs: ["/tmp:size=64m,mode=1777,noexec,nosuid,nodev", "/var/run/postgresql:size=1m,mode=1777,noexec,nosuid,nodev"]
    pids_limit: 512
    mem_limit: ${POSTGRES_MEMORY:-1g}
    logging:
      driver: json-file
      options: {max-size: 10m, max-file: "5"}
    # Gives Postgres time to write a checkpoint at shutdown.
    stop_grace_period: 60s
    environment:
      POSTGRES_USER: leaseforge
      POSTGRES_PASSWORD_FILE: /run/secrets/postgres_password
    networks: [store]
    secrets: [postgres_password]
    volumes: ["postgres-data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, --username, leaseforge]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
      start_interval: 1s

volumes:
  postgres-data: {}

secrets:
  postgres_password: {file: secrets/postgres_password}
  postgres_url: {file: secrets/postgres_url}
