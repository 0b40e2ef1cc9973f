# DiLoCo: clients train a tiny transformer for many steps with AdamW, and the aggregator applies Nesterov momentum.
# Requires PyTorch: pip install torch
# Run it: fedjob run examples/15-diloco/job.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: diloco
spec:
  rounds: 8                              # the outer steps
  seed: 3
  model: {name: transformer}             # any name: the script defines the model
  strategy:
    name: FedAvgM
    weighting: Uniform
    parameters: {nesterov: true, momentum: 0.9, serverLearningRate: 0.7}
  clientGroups:
  - name: workers
    replicas: 2
    trainer: train.py
    args: [--steps, "100"]               # the inner steps of a round
  evaluation: {modes: [Clients]}
  objective: {metric: loss, mode: Min}
