# Early stopping, at a target or without improvement, and recovery from a divergence.
# The learning rate is too high, so the loss grows. After three rounds in which it is far too high, the next
# round starts from the best model, with half the learning rate from then on. To see it: fedjob rounds runs/stopping
# Run it: fedjob run examples/41-stopping.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stopping}
spec:
  rounds: 60
  seed: 1
  model: {name: linear}
  data: {name: synthetic-linear, partition: {scheme: IID}}
  training: {epochs: 1, batchSize: 100000, learningRate: 0.15}   # full batches; above 0.12 this cannot converge
  clientGroups:
  - {name: clients, replicas: 3}
  objective: {metric: loss, mode: Min}
  stop:
    target: 0.255              # the variance of the noise is 0.25, so the loss cannot become much lower
    patienceRounds: 20         # or after 20 rounds without an improvement
    minDelta: 0.0001           # of more than this
