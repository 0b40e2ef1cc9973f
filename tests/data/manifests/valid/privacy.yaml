apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: privacy}
spec:
  rounds: 3
  model: {name: logistic}
  data: {name: table, path: /data/all.csv, parameters: {label: ill, positive: [1]}}
  clientGroups:
  - {name: clients, replicas: 5}
  strategy: {weighting: Uniform}
  privacy:
    tls: true
    secureAggregation: {minParties: 4}
    differential: {unit: Record, clipNorm: 1.5, noiseMultiplier: 2.2, delta: 1.0e-6, maxEpsilon: 4}
    columns:
    - {name: age, mean: 50, scale: 12.5}
    - {name: sex, categories: [f, m]}
