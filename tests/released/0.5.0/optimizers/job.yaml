apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: adam
spec:
  clientGroups:
  - name: inferred
    replicas: 1
    trainer: kept_adam:Inferred
  - name: declared
    replicas: 1
    trainer: kept_adam:Declared
  data:
    name: synthetic-linear
    parameters:
      features: 3
      numSamples: 60
  evaluation:
    modes: []
  model:
    name: own
  rounds: 5
  training:
    batchSize: 20
    epochs: 1
