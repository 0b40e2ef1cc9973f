# The client's image with PyTorch, TRL, the base model and the script of this example:
#   docker build --tag registry.example.org/me/help-desk:1 examples/59-trl
# For GPUs, pass the image client-torch with --build-arg BASE.
ARG BASE=fedjob.invalid/client-torch-cpu:0.7.0
FROM ${BASE}
USER root
ENV HF_HUB_CACHE=/opt/models
RUN pip install --no-cache-dir trl \
    && HOME=/root python -c "from transformers import pipeline; pipeline('text-generation', 'HuggingFaceTB/SmolLM2-135M-Instruct')" \
    && chmod -R a+rX /opt/models
ENV HF_HUB_OFFLINE=1
USER 10001:10001
COPY train.py /opt/trainer/
