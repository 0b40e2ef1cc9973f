apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: noisy
spec:
  clientGroups:
  - external:
      members:
      - north
      - south
      - lake
    name: hospitals
  data:
    name: registry
    parameters:
      classes:
      - 0
      - 1
      label: ill
  evaluation:
    modes: []
  model:
    name: logistic
  privacy:
    columns:
    - mean: 60
      name: age
      scale: 10
    differential:
      maxEpsilon: 4
      noiseMultiplier: 3
      unit: Record
    secureAggregation: {}
  rounds: 2
  strategy:
    weighting: Uniform
  training:
    batchSize: 20
    epochs: 1
