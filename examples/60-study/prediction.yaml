# Which patients will return to the hospital within a year? A model to predict that, from the tables of four sites.
#   python examples/60-study/make_data.py
#   fedjob run examples/60-study/prediction.yaml
#   fedjob report runs/prediction
# docs/studies/prediction.md is the guide.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: prediction}
spec:
  rounds: 40                    # at most: Newton stops when it has converged
  model: {name: logistic}
  strategy: {name: Newton}
  data:
    name: table
    parameters:
      label: Readmitted
      ignore: [Days]            # only known afterwards
  clientGroups:
  - {name: north, replicas: 1, data: {path: north.xlsx}}    # a title above the header
  - {name: south, replicas: 1, data: {path: south.csv}}     # semicolons and decimal commas
  - {name: east, replicas: 1, data: {path: east.txt}}       # UTF-16, tabs, capitals, columns in another order
  - {name: west, replicas: 1, data: {path: west.parquet}}   # booleans for yes and no
