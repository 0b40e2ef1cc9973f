# expect: spec.serve.replicas: must be 0
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: personal-servers}
spec:
  rounds: 3
  data: {name: digits, partition: {scheme: IID}}
  clientGroups:
  - {name: clients, replicas: 2}
  model: {name: mlp, exclude: ["?2"]}
  serve: {replicas: 1}
