# The client's image with PyTorch and the trainer of this example:
#   docker build --tag registry.example.org/me/phones:1 examples/55-simulation
ARG BASE=fedjob.invalid/client:0.7.0
FROM ${BASE}
USER root
RUN pip install --no-cache-dir torch
USER 10001:10001
COPY phones/ /opt/trainer/phones/
