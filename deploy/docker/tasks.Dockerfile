# A worker image with your tasks. Run this in a folder with mytasks.py and requirements.txt (which may be empty):
#   docker build -f tasks.Dockerfile -t my-worker:1 .
ARG WORKER_IMAGE=leaseforge-worker:3.0.0

# Adds your packages. The worker's packages keep their versions, so a conflicting requirement fails the build.
FROM ${WORKER_IMAGE} AS packages
USER 0:0
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore
# With this variable, Python checks the bytecode by hash, so it stays valid when it is copied.
ENV SOURCE_DATE_EPOCH=315532800
WORKDIR /build
RUN ["python3", "-m", "venv", "/build/tools"]
COPY requirements.txt ./
# The optional secret is a pip.conf for a private index.
RUN --mount=type=secret,id=pip,target=/etc/pip.conf \
    tools/bin/pip --python /opt/leaseforge/bin/python freeze --exclude leaseforge > installed.txt \
    && tools/bin/pip --python /opt/leaseforge/bin/python install --compile --constraint installed.txt -r requirements.txt
USER 10001:10001

FROM ${WORKER_IMAGE}
COPY --from=packages /opt/leaseforge /opt/leaseforge
COPY *.py /tasks/
# The task modules to load. A container's command overrides this.
CMD ["worker", "mytasks"]
