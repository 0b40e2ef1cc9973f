# The aggregator's image with the strategies in this folder.
#   docker build -t my/aggregator:1 examples/12-own-strategy
ARG AGGREGATOR=fedjob.invalid/aggregator:0.7.0

# The aggregator's environment has no pip, so use that of another environment.
FROM ${AGGREGATOR} AS built
USER 0:0
WORKDIR /build
RUN python3 -m venv /build/tools && /build/tools/bin/pip install --quiet "hatchling>=1.27"
COPY . .
RUN /build/tools/bin/pip wheel --quiet --no-deps --no-build-isolation --wheel-dir wheels . \
    && /build/tools/bin/pip --python /opt/fedjob/bin/python install --quiet --no-deps --no-index --prefix /build/programs wheels/*.whl

FROM ${AGGREGATOR}
COPY --from=built /build/programs /opt/fedjob
