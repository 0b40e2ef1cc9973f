# expect: spec.clientGroups[0].training.localSteps: takes the place of epochs
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: group-with-steps-and-epochs}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, training: {localSteps: 20, epochs: 1}}
