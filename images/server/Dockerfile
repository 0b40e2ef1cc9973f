# A server for training sessions (`fedjob server`):  docker run -p 5000:5000 -e FEDJOB_REGISTRATION_TOKEN=… fedjob.invalid/server:VERSION
# The context is the repository's root:  docker build -f images/server/Dockerfile -t fedjob.invalid/server:VERSION .
# BASE is any image with Python 3.11 to 3.15 and its venv and pip; the same one builds and runs.
ARG BASE=docker.io/library/python:3.11-slim-bookworm

# Install hash-pinned packages into an environment without pip. Build tools use a separate environment.
FROM ${BASE} AS packages
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore
WORKDIR /build
COPY requirements/image-build.txt requirements/image-server.txt requirements/
RUN python3 -m venv /build/tools \
    && /build/tools/bin/pip install --quiet --no-deps --require-hashes -r requirements/image-build.txt \
    && python3 -m venv --without-pip /opt/fedjob \
    && /build/tools/bin/pip --python /opt/fedjob/bin/python install --quiet --no-compile --no-deps --require-hashes -r requirements/image-server.txt \
    && find /opt/fedjob/lib -type d -name tests -path '*/site-packages/*' -prune -exec rm -rf {} + \
    && /opt/fedjob/bin/python -m compileall -q -j 0 /opt/fedjob/lib
COPY images/prune.py ./
RUN /opt/fedjob/bin/python prune.py /opt/fedjob

# Install our distributions into a separate folder, which becomes a small layer above the dependencies.
FROM packages AS programs
COPY VERSION LICENSE hatch_build.py ./
COPY protocol protocol
COPY workloads workloads
COPY agent agent
COPY operator operator
COPY images/client images/client
COPY images/aggregator images/aggregator
COPY cli cli
RUN /build/tools/bin/pip wheel --quiet --no-deps --no-index --no-build-isolation --wheel-dir wheels \
      ./protocol ./operator ./images/client ./images/aggregator ./cli \
    && /build/tools/bin/pip --python /opt/fedjob/bin/python install --quiet --no-compile --no-deps --no-index \
      --prefix /build/programs wheels/*.whl \
    && cp LICENSE programs/ \
    && /opt/fedjob/bin/python -m compileall -q /build/programs

FROM ${BASE}
# The official images lack the standard library's bytecode, and pods cannot write it, so each start would compile it.
RUN python3 -m compileall -q -x '/(site-packages|tests?)/' "$(python3 -c 'import os; print(os.path.dirname(os.__file__))')"
# Any user id may write to these folders, as to /tmp. A new Docker volume or tmpfs takes the mode of its folder.
RUN echo 'fedjob:x:10001:10001:FederatedJob:/home/fedjob:/usr/sbin/nologin' >> /etc/passwd \
    && echo 'fedjob:x:10001:' >> /etc/group \
    && mkdir -p /home/fedjob /data && chown 10001:10001 /home/fedjob /data && chmod 1777 /home/fedjob /data
COPY --from=packages /opt/fedjob /opt/fedjob
COPY --from=programs /build/programs /opt/fedjob
ENV PATH=/opt/fedjob/bin:$PATH \
    PYTHONSAFEPATH=1 \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    HOME=/home/fedjob \
    NUMBA_CACHE_DIR=/tmp/numba \
    FEDJOB_HOST=0.0.0.0 \
    FEDJOB_DIR=/data
WORKDIR /home/fedjob
USER 10001:10001
EXPOSE 5000
ENTRYPOINT ["fedjob", "server"]
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="fedjob-server" \
      org.opencontainers.image.description="A server for federated training sessions of clients that register themselves" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
