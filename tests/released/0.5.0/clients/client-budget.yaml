apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: client-budget
spec:
  clientGroups:
  - name: sites
    replicas: 2
  data:
    name: synthetic-linear
    parameters:
      features: 3
      numSamples: 60
  evaluation:
    modes: []
  model:
    name: linear
  privacy:
    differential:
      maxEpsilon: 4
      noiseMultiplier: 3
      unit: Client
  rounds: 50
  strategy:
    weighting: Uniform
  training:
    batchSize: 20
    epochs: 1
    learningRate: 0.01
