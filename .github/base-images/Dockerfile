# Never built. Dependabot reads only literal FROM lines, and the files in deploy/ name their images in variables.
# After an update here, tests/contracts/test_workflows.py lists the files that still have the old tag.
FROM python:3.15-slim-trixie
FROM redis:8-alpine
FROM postgres:17-alpine
FROM traefik:v3
FROM prom/prometheus:v3
FROM grafana/grafana:12.4
FROM keycloak/keycloak:26.8
# Jaeger has no tag for a line of releases.
FROM jaegertracing/jaeger:2.23.0
