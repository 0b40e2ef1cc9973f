# Do patients with diabetes return to the hospital more often? A logistic regression over the tables of four sites.
#   python examples/60-study/make_data.py
#   fedjob run examples/60-study/job.yaml
#   fedjob report runs/readmission
# docs/start/first-study.md is the guide.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: readmission}
spec:
  rounds: 1000                  # at most: a study stops when it has its results
  model: {name: none}
  strategy:
    name: Study
    parameters:
      formula: Readmitted ~ Diabetes + Age + Sex + BMI + Smoking + log(Creatinine) + strata(.site)
      by: Diabetes              # the groups of Table 1
      siteEstimates: true       # its effect at each site
  data: {name: table}
  clientGroups:
  - {name: north, replicas: 1, data: {path: north.xlsx}}    # a title above the header
  - {name: south, replicas: 1, data: {path: south.csv}}     # semicolons and decimal commas
  - {name: east, replicas: 1, data: {path: east.txt}}       # UTF-16, tabs, capitals, columns in another order
  - {name: west, replicas: 1, data: {path: west.parquet}}   # booleans for yes and no
