# expect: spec.clientGroups[0].args: is only for a script
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: args-without-script}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5, trainer: "own:net.py", args: [--fast]}
