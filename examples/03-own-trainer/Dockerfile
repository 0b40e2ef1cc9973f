# The client's image with scikit-learn. Build it once; `fedjob submit --image` sends the trainer after each edit.
#   docker build --tag registry.example.org/me/libraries:1 examples/03-own-trainer
ARG BASE=fedjob.invalid/client:0.7.0
FROM ${BASE}
USER root
RUN pip install --no-cache-dir scikit-learn
USER 10001:10001
