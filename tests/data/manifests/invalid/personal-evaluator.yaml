# expect: spec.evaluation.modes: the evaluator lacks
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: personal-evaluator}
spec:
  rounds: 3
  data: {name: digits, partition: {scheme: IID}}
  clientGroups:
  - {name: clients, replicas: 2}
  model: {name: mlp, exclude: ["?2"]}
  evaluation: {modes: [Evaluator, Clients]}
