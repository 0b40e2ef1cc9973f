# Three help desks fine-tune a chat model with TRL and LoRA, in the script train.py. Only the adapter is sent.
# Requires TRL and PEFT, and downloads a base model of 270 MB: pip install trl peft
# Run it: fedjob run examples/59-trl/job.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: trl
spec:
  rounds: 3
  seed: 3
  model: {name: help-desk}               # any name: the script defines the model
  training: {epochs: 1}                  # the length of a round
  clientGroups:
  - name: desks
    replicas: 3
    trainer: train.py
    args: [--epochs, "3"]                # the script's schedule has to cover all rounds
    # image: registry.example.org/me/help-desk:1     # on a cluster: built with the Dockerfile in this folder
  evaluation: {modes: [Clients]}
  objective: {metric: loss, mode: Min}
