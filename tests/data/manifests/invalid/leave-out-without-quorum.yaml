# expect: spec.roundPolicy.onSilence: is LeaveOut, but each round needs all 4 clients; set spec.roundPolicy.minReports to fewer, or remove it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: leave-out-without-quorum}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 4}
  roundPolicy: {onSilence: LeaveOut}
