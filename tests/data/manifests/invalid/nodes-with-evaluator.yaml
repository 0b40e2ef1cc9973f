# expect: spec.evaluation.modes: has Evaluator, which is one pod
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: nodes-with-evaluator}
spec:
  rounds: 3
  model: {name: transformer}
  clientGroups:
  - {name: clients, replicas: 2, trainer: train.py, nodes: 2}
  evaluation: {modes: [Evaluator, Clients]}
