apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: finished
spec:
  clientGroups:
  - name: all
    replicas: 2
  data:
    name: digits
    partition:
      scheme: IID
  model:
    name: softmax
  objective:
    metric: accuracy
    mode: Max
  rounds: 3
  seed: 5
  strategy:
    name: FedAdam
