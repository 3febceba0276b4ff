# Leaseforge on one machine: Redis, a server and workers. See docs/operations/containers.md.
# Run `./make-secrets` once, then `docker compose up --build --detach`. `settings.example` lists the settings.
# Profiles: grpc, migrate, tracing, monitoring, sso.
name: leaseforge

x-defaults: &defaults
  restart: unless-stopped
  # Containers run without capabilities, privilege escalation or a writable root file system.
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  read_only: true
  tmpfs: ["/tmp:size=64m,mode=1777,noexec,nosuid,nodev"]
  pids_limit: 512
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "5"}

# Shared by the server, the worker and the gateway.
x-process: &process
  <<: *defaults
  init: true
  stop_grace_period: 60s
  depends_on:
    redis: {condition: service_healthy}
  networks: [front, store]

x-process-environment: &process-environment
  LEASEFORGE_METRICS_TOKEN_FILE: /run/secrets/metrics_token
  OTEL_TRACING_ENABLED: ${OTEL_TRACING_ENABLED:-false}
  OTEL_EXPORTER_OTLP_ENDPOINT: ${OTEL_EXPORTER_OTLP_ENDPOINT:-jaeger:4317}

x-server: &server
  <<: *process
  image: ${LEASEFORGE_SERVER_IMAGE:-leaseforge-server:3.0.0}
  mem_limit: ${LEASEFORGE_SERVER_MEMORY:-512m}
  # Put other settings in server.env, one per line, such as LEASEFORGE_WEB_URL. See docs/reference/configuration.md.
  env_file: [{path: server.env, required: false}]
  secrets: [redis_url_server, metrics_token, auth_secret, admin_password]
  healthcheck: &server-health
    test: [CMD, leaseforge, probe, server, --ready]
    interval: 15s
    timeout: 10s
    retries: 4
    start_period: 60s
    start_interval: 2s

x-server-environment: &server-environment
  <<: *process-environment
  LEASEFORGE_REDIS_URL_FILE: /run/secrets/redis_url_server
  LEASEFORGE_AUTH_SECRET_FILE: /run/secrets/auth_secret
  LEASEFORGE_ADMIN_PASSWORD_FILE: /run/secrets/admin_password
  LEASEFORGE_ENVIRONMENT: ${LEASEFORGE_ENVIRONMENT:-compose}
  LEASEFORGE_TRACE_URL: ${LEASEFORGE_TRACE_URL:-http://127.0.0.1:16686/trace/{trace_id}}

services:
  redis:
    <<: *defaults
    image: ${REDIS_IMAGE:-redis:8-alpine}
    user: "999:1000"
    # Redis starts through a script, so the image loads none of its modules.
    command: [sh, /etc/redis/start-redis, /run/secrets/redis_acl, /etc/redis/redis.conf, --maxmemory, "${REDIS_MEMORY:-1gb}"]
    environment:
      KEEP_LATEST: ${KEEP_LATEST:-0}
    tmpfs: ["/run/redis:size=1m,mode=1777,noexec,nosuid,nodev"]
    # Twice REDIS_MEMORY, because a rewrite of the append-only file needs extra memory.
    mem_limit: ${REDIS_MEMORY_LIMIT:-2g}
    # Gives Redis time to flush its append-only file at shutdown.
    stop_grace_period: 60s
    networks: [store]
    secrets: [redis_acl]
    volumes:
      - ./redis.conf:/etc/redis/redis.conf:ro
      - ../kubernetes/base/redis/start-redis:/etc/redis/start-redis:ro
      - redis-data:/data
    healthcheck:
      # With -e, an error reply such as LOADING fails the check.
      test: [CMD, redis-cli, -e, --user, health, --pass, health, --no-auth-warning, ping]
      interval: 10s
      timeout: 5s
      retries: 6
      # A large append-only file can take minutes to load.
      start_period: 10m
      start_interval: 1s

  server:
    <<: *server
    environment:
      <<: *server-environment
    # Plain HTTP, for local access only. For remote access, add an HTTPS proxy (docs/operations/one-machine.md).
    ports: ["${LEASEFORGE_BIND:-127.0.0.1}:${LEASEFORGE_PORT:-8080}:8080"]

  worker:
    <<: *process
    image: ${LEASEFORGE_WORKER_IMAGE:-leaseforge-worker:3.0.0}
    # Set LEASEFORGE_TASKS to the task modules in your image (deploy/docker/tasks.Dockerfile). Default: the demo tasks.
    command: worker ${LEASEFORGE_TASKS:---demo}
    scale: ${LEASEFORGE_WORKERS:-1}
    # Longer than any drain time. A worker exits after its own (LEASEFORGE_DRAIN_SECONDS: 30 s, or an hour for Celery).
    stop_grace_period: 61m
    mem_limit: ${LEASEFORGE_WORKER_MEMORY:-1g}
    env_file: [{path: worker.env, required: false}]
    environment:
      <<: *process-environment
      LEASEFORGE_REDIS_URL_FILE: /run/secrets/redis_url_worker
      LEASEFORGE_WORKER_QUEUES: ${LEASEFORGE_WORKER_QUEUES:-*}
      LEASEFORGE_WORKER_CONCURRENCY: ${LEASEFORGE_WORKER_CONCURRENCY:-}
    secrets: [redis_url_worker, metrics_token]
    healthcheck:
      <<: *server-health
      test: [CMD, leaseforge, probe, worker, --ready]

  # --- These two services only build the images. A build in `server` or `worker` would overwrite your custom image.
  server-image: &image
    <<: *defaults
    image: leaseforge-server:3.0.0
    build: &build
      context: ../..
      dockerfile: deploy/docker/Dockerfile
      target: server
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.15-slim-trixie}
    scale: 0
    mem_limit: 64m
    network_mode: none

  worker-image:
    <<: *image
    image: leaseforge-worker:3.0.0
    build: {<<: *build, target: worker}

  # --- Profile migrate: `docker compose run --rm migrate` converts the data of an earlier release.
  migrate:
    <<: *process
    profiles: [migrate]
    restart: "no"
    image: ${LEASEFORGE_SERVER_IMAGE:-leaseforge-server:3.0.0}
    command: [migrate, --wait, 2m]
    mem_limit: 256m
    environment:
      LEASEFORGE_REDIS_URL_FILE: /run/secrets/redis_url_migrate
    secrets: [redis_url_migrate]
    healthcheck: {disable: true}

  # --- Profile grpc: the gRPC gateway, at 127.0.0.1:50051.
  gateway:
    <<: *process
    profiles: [grpc]
    image: ${LEASEFORGE_SERVER_IMAGE:-leaseforge-server:3.0.0}
    command: [gateway]
    mem_limit: ${LEASEFORGE_GATEWAY_MEMORY:-512m}
    env_file: [{path: gateway.env, required: false}]
    environment:
      <<: *process-environment
      LEASEFORGE_REDIS_URL_FILE: /run/secrets/redis_url_gateway
      LEASEFORGE_AUTH_SECRET_FILE: /run/secrets/auth_secret
      LEASEFORGE_GATEWAY_ADDR: :50051
      LEASEFORGE_METRICS_ADDR: :8083
    secrets: [redis_url_gateway, metrics_token, auth_secret]
    # No TLS, so for local clients only. docs/operations/containers.md shows how to add a certificate.
    ports: ["${LEASEFORGE_GATEWAY_BIND:-127.0.0.1}:${LEASEFORGE_GATEWAY_PORT:-50051}:50051"]
    healthcheck:
      <<: *server-health
      test: [CMD, leaseforge, probe, gateway, --ready]

  # --- Profile tracing: Jaeger, at http://127.0.0.1:16686. It keeps traces in memory.
  jaeger:
    <<: *defaults
    profiles: [tracing]
    image: ${JAEGER_IMAGE:-jaegertracing/jaeger:2.23.0}
    mem_limit: 1g
    environment: {JAEGER_LISTEN_HOST: 0.0.0.0}
    networks: [front]
    ports: ["127.0.0.1:16686:16686"]

  # --- Profile monitoring: Prometheus at http://127.0.0.1:9090, Grafana at http://127.0.0.1:3000.
  prometheus:
    <<: *defaults
    profiles: [monitoring]
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3}
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=${PROMETHEUS_RETENTION:-15d}
    mem_limit: 1g
    networks: [front]
    ports: ["127.0.0.1:9090:9090"]
    secrets: [metrics_token]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../observability/prometheus/rules:/etc/prometheus/rules:ro
      - prometheus-data:/prometheus

  grafana:
    <<: *defaults
    profiles: [monitoring]
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.4}
    mem_limit: 512m
    depends_on: [prometheus]
    environment:
      PROMETHEUS_URL: http://prometheus:9090
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_password
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
    networks: [front]
    ports: ["127.0.0.1:3000:3000"]
    secrets: [grafana_password]
    volumes:
      - ../observability/grafana/provisioning:/etc/grafana/provisioning:ro
      - ../observability/grafana/dashboards:/var/lib/grafana/dashboards/leaseforge:ro
      - grafana-data:/var/lib/grafana

  # --- Profile sso: a second server at http://127.0.0.1:8090, with single sign-on through Keycloak.
  server-sso:
    <<: *server
    profiles: [sso]
    environment:
      <<: *server-environment
      LEASEFORGE_ENVIRONMENT: sso
      LEASEFORGE_WEB_URL: http://127.0.0.1:8090
      LEASEFORGE_OIDC_ISSUER: http://127.0.0.1:8180/realms/leaseforge
      LEASEFORGE_OIDC_PROVIDER_NAME: Keycloak
      LEASEFORGE_OIDC_CLIENT_ID: leaseforge
      LEASEFORGE_OIDC_CLIENT_SECRET_FILE: /run/secrets/sso_client_secret
      LEASEFORGE_OIDC_SCOPES: openid email profile
      LEASEFORGE_OIDC_ADMIN_GROUPS: admins
      LEASEFORGE_OIDC_OPERATOR_GROUPS: operators
    ports: ["127.0.0.1:8090:8080", "127.0.0.1:8180:8180"]
    secrets: [redis_url_server, metrics_token, auth_secret, admin_password, sso_client_secret]

  sso:
    <<: *defaults
    profiles: [sso]
    image: ${KEYCLOAK_IMAGE:-keycloak/keycloak:26.8}
    command: [start-dev, --import-realm]
    # Keycloak stores its realm in the container. A new container imports the realm again.
    read_only: false
    tmpfs: [/tmp]
    mem_limit: 1g
    environment:
      KC_HTTP_PORT: "8180"
      KC_HOSTNAME: http://127.0.0.1:8180
    # Shares the server's network, so that browsers and the server reach Keycloak at the same loopback URL.
    network_mode: service:server-sso
    secrets: [{source: sso_realm, target: /opt/keycloak/data/import/leaseforge-realm.json}]

networks:
  front: {}
  # Only containers on this network can reach Redis. Redis has no outside access.
  store: {internal: true}

volumes:
  redis-data: {}
  prometheus-data: {}
  grafana-data: {}

secrets:
  redis_acl: {file: secrets/redis_acl}
  redis_url_server: {file: secrets/redis_url_server}
  redis_url_worker: {file: secrets/redis_url_worker}
  redis_url_gateway: {file: secrets/redis_url_gateway}
  redis_url_migrate: {file: secrets/redis_url_migrate}
  auth_secret: {file: secrets/auth_secret}
  admin_password: {file: secrets/admin_password}
  metrics_token: {file: secrets/metrics_token}
  grafana_password: {file: secrets/grafana_password}
  sso_client_secret: {file: secrets/sso_client_secret}
  sso_realm: {file: secrets/sso_realm.json}
