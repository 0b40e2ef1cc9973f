# Your own analysis: see README.md in this folder.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: own-analysis}
spec:
  rounds: 20            # only a limit
  model: {name: none}   # all rows, with their missing values
  data: {name: table}
  strategy:
    name: Quantiles
    parameters: {column: Stay, by: Ward, low: 0, high: 60}
    traits: {trains: false, needsAllSites: true, stopsItself: true}
  clientGroups:
  - {name: north, replicas: 1, data: {path: north.csv}}
  - {name: south, replicas: 1, data: {path: south.csv}}
  - {name: west, replicas: 1, data: {path: west.csv}}
