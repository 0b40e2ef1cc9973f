apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: standbys
spec:
  aggregator:
    replicas: 3
  clientGroups:
  - name: clients
    replicas: 2
    trainer: centroids:Centroids
  data:
    name: digits
    partition:
      scheme: IID
  model:
    exclude:
    - visits
    name: centroids
  objective:
    metric: accuracy
    mode: Max
  rounds: 6
  seed: 5
  strategy:
    name: FedAdam
