# expect: spec.roundPolicy.onSilence: is LeaveOut, but a project needs all its sites; remove it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: leave-out-in-project}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart, project: outcomes}}
  roundPolicy: {onSilence: LeaveOut}
