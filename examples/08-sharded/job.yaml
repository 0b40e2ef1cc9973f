# Two clients train the transformer in train.py. Each divides it and its optimizer between two nodes, with FSDP2.
# Requires PyTorch: pip install torch
# Run it: fedjob run examples/08-sharded/job.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: sharded
spec:
  rounds: 3
  model: {name: transformer}             # any name: the script defines the model
  clientGroups:
  - name: labs
    replicas: 2
    trainer: train.py
    nodes: 2                             # on a cluster, the pods of each client
    # gpus: 8                            # of each pod, with a rank for each
  evaluation: {modes: [Clients]}
