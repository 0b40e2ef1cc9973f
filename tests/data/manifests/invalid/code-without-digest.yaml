# expect: spec.code.digest: belongs with configMap; set both or neither
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-without-digest}
spec:
  rounds: 3
  model: {name: net}
  code: {configMap: a}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
