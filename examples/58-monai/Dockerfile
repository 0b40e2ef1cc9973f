# The client's image with PyTorch, MONAI and the script of this example:
#   docker build --tag registry.example.org/me/unet:1 examples/58-monai
# For GPUs, pass the image client-torch with --build-arg BASE.
ARG BASE=fedjob.invalid/client-torch-cpu:0.7.0
FROM ${BASE}
USER root
RUN pip install --no-cache-dir monai nibabel
USER 10001:10001
COPY train.py /opt/trainer/
