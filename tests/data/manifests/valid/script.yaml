apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: script}
spec:
  rounds: 3
  model: {name: unet}
  clientGroups:
  - {name: plain, replicas: 2, trainer: train.py, clientsPerPod: 1}
  - {name: parallel, replicas: 1, trainer: 3d-unet/run-ddp.py, args: [--lr, "0.1", "", $(HOME)], torchrunProcesses: 2}
  - {name: sharded, replicas: 1, trainer: train.py, nodes: 2, gpus: 8}
