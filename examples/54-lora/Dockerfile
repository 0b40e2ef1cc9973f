# The client's image with PyTorch, PEFT and the trainer of this example:
#   docker build --tag registry.example.org/me/adapter:1 examples/54-lora
ARG BASE=fedjob.invalid/client:0.7.0
FROM ${BASE}
USER root
RUN pip install --no-cache-dir torch peft
USER 10001:10001
COPY adapter/ /opt/trainer/adapter/
