# Never built. Dependabot reads only literal FROM lines, and the files in deploy/ name their images in variables.
# After an update here, tests/contracts/test_workflows.py lists the files that still have the old tag.
FROM python:3.15-slim-trixie
FROM redis:7.4.11-alpine
