# A study of the federation heart. Check changes with `fedjob check FILE`.
# note: secure aggregation is on, as demanded by north, south, lake
# note: privacy.columns lists the columns and values of the catalogue; add rare values that you know of
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: first}
spec:
  rounds: 1000
  model: {name: none}
  strategy:
    name: Study
    parameters:
      formula: "weight ~ age + sex"
  data: {name: patients}
  clientGroups:
  - name: sites
    external: {federation: heart}
  privacy:
    secureAggregation: {}
    columns:
    - {name: age}
    - name: sex
      categories: [female, male]
    - {name: weight}

