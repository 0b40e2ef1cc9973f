# 1,000 clients in two processes, with the PyTorch module in phones/client.py. compare.py runs it with three strategies.
# Requires PyTorch: pip install torch
# Run it: fedjob run examples/55-simulation/job.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: simulation
spec:
  rounds: 30
  seed: 1
  model: {name: gesture-net}             # any name: your trainer defines the model
  training: {epochs: 1, batchSize: 20, learningRate: 0.05}
  roundPolicy: {clientsPerRound: 20}
  clientGroups:
  - name: phones
    replicas: 1000
    clientsPerPod: 500                   # per process here, per pod on a cluster; the model does not depend on it
    trainer: phones.client:GestureNet
    stateless: true                      # it keeps nothing between rounds, so the processes share each round evenly
    # image: registry.example.org/me/phones:1    # on a cluster: built with the Dockerfile in this folder
  objective: {metric: accuracy, mode: Max}
