# Which loans will not be repaid? Boosted trees on the tables of three banks.
#   python examples/61-trees/make_data.py
#   fedjob run examples/61-trees/job.yaml
#   fedjob report runs/loans
# docs/studies/trees.md is the guide, and cluster.yaml is this job for Kubernetes.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: loans}
spec:
  rounds: 100                   # the most trees
  model:
    name: trees
    parameters: {depth: 4, learningRate: 0.1}
  data:
    name: table
    parameters: {label: Defaulted, classes: ["no", "yes"]}
  clientGroups:
  - {name: north, replicas: 1, data: {path: north.csv}}
  - {name: south, replicas: 1, data: {path: south.csv}}
  - {name: west, replicas: 1, data: {path: west.csv}}
  objective: {metric: loss, mode: Min}    # on the fifth of the rows that each bank holds out
  stop: {patienceRounds: 20}
