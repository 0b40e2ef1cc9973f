apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: server
spec:
  clientGroups:
  - external: {}
    name: sites
  data:
    name: patients
  evaluation:
    modes:
    - Clients
  model:
    name: logistic
  rounds: 2
