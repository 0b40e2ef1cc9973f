# The client's image with scikit-learn and the trainer of this example:
#   docker build --tag registry.example.org/me/digits-linear:1 examples/51-scikit-learn
ARG BASE=fedjob.invalid/client:0.7.0
FROM ${BASE}
USER root
RUN pip install --no-cache-dir scikit-learn
USER 10001:10001
COPY digits_linear/ /opt/trainer/digits_linear/
