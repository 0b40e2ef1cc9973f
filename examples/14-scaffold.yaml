# Scaffold corrects the drift of clients that each know only a few digits.
# Run it: fedjob run examples/14-scaffold.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: scaffold}
spec:
  rounds: 20
  seed: 7
  model: {name: softmax}
  data: {name: digits, partition: {scheme: Shards, shardsPerClient: 2}}
  training: {epochs: 5, batchSize: 16, learningRate: 0.1}   # the optimizer has to be SGD, the default
  strategy: {name: Scaffold}                                # or FedNova, for clients of very different sizes
  clientGroups:
  - {name: clients, replicas: 5}
  roundPolicy: {clientsPerRound: 4}
  objective: {metric: accuracy, mode: Max}
