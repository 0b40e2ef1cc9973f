apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: script
spec:
  clientGroups:
  - name: clients
    replicas: 2
    trainer: torch_script.py
  evaluation:
    modes: []
  model:
    name: own
  rounds: 6
  seed: 5
