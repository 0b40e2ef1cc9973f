# Secure aggregation: the aggregator sees only the total of five clients. Without `privacy`, the digest is the same.
#   fedjob run examples/80-secure-sums.yaml
# docs/consortium/secure-aggregation.md says what this hides, and what it does not.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: secure-sums
spec:
  rounds: 10
  model: {name: mlp}
  data:
    name: digits
    partition: {scheme: IID}
  training: {epochs: 3, batchSize: 16, learningRate: 0.1}
  strategy: {weighting: Uniform}         # unequal weights would show a client's values in the total
  clientGroups:
  - {name: clients, replicas: 5}
  privacy:
    secureAggregation: {minParties: 3}
  objective: {metric: accuracy, mode: Max}
