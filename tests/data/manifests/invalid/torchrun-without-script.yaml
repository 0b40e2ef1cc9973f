# expect: spec.clientGroups[0].torchrunProcesses: is only for a script
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: torchrun-without-script}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, torchrunProcesses: 2}
