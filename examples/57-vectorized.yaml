# 200 clients in two processes, each of which trains its selected clients together.
#   fedjob check examples/57-vectorized.yaml     # measures what that gains
#   fedjob run examples/57-vectorized.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: vectorized
spec:
  rounds: 30
  seed: 1
  model: {name: mlp, parameters: {hiddenSizes: [32]}}
  data:
    name: digits
    partition: {scheme: Dirichlet, alpha: 1}    # the clients need not have equal sizes
  training: {localSteps: 20, batchSize: 4, learningRate: 0.1, vectorize: true}
  roundPolicy: {clientsPerRound: 50}
  clientGroups:
  - name: clients
    replicas: 200
    clientsPerPod: 100                          # the model does not depend on it
  objective: {metric: accuracy, mode: Max}
