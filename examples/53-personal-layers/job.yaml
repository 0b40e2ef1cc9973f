# Personal layers: the clients train the first layer together, and each has its own last layer, which it never sends.
# Run it: fedjob run examples/53-personal-layers/job.yaml
# One client's whole model: fedjob model pull runs/personal-layers --client clients-3
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: personal-layers
spec:
  rounds: 10
  seed: 3
  model:
    name: mlp
    parameters: {hiddenSizes: [32]}
    exclude: ["?2"]                      # w2 and b2: the output layer
  data:
    name: digits
    partition: {scheme: Shards, shardsPerClient: 2}
  training: {epochs: 2, batchSize: 16, learningRate: 0.1}
  clientGroups:
  - name: clients
    replicas: 5
  evaluation: {modes: []}                # an evaluator would only have an untrained output layer
