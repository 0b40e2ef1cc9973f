# expect: spec.model: missing; write model: {name: NAME}
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: model-missing}
spec:
  rounds: 3
  data: {name: digits}
  clientGroups:
  - {name: clients, replicas: 5}
