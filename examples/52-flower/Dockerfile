# The client's image with PyTorch, Flower and the app in this folder:
#   docker build --tag registry.example.org/me/flower-app:1 examples/52-flower
ARG BASE=fedjob.invalid/client:0.7.0
FROM ${BASE}
USER root
RUN pip install --no-cache-dir torch flwr scikit-learn
USER 10001:10001
COPY flower_app/ /opt/trainer/flower_app/
