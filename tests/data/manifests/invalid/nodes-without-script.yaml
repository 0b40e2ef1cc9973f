# expect: spec.clientGroups[0].nodes: is only for a script
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: nodes-without-script}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, nodes: 2}
