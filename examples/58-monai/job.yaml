# Three hospitals train MONAI's 3D U-Net with the script train.py. A round is one pass of the script's loop.
# Requires MONAI: pip install monai nibabel
# Run it: fedjob run examples/58-monai/job.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: monai
spec:
  rounds: 10
  seed: 3
  model: {name: unet}                    # any name: the script defines the model
  clientGroups:
  - name: hospitals
    replicas: 3
    trainer: train.py
    args: [--scans, "12", --size, "32"]
    # image: registry.example.org/me/unet:1          # on a cluster: built with the Dockerfile in this folder
  evaluation: {modes: [Clients]}
  objective: {metric: dice, mode: Max}
