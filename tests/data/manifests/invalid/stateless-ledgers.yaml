# expect: spec.privacy.differential.unit: keeps a ledger
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: stateless-ledgers}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  privacy:
    differential: {unit: Record, noiseMultiplier: 1.0, clipNorm: 1.0, delta: 0.00001, maxEpsilon: 8}
  clientGroups:
  - {name: clients, replicas: 6, clientsPerPod: 2, stateless: true}
