# A study under secure aggregation, at all sites of the Federation "heart" in the same namespace.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: risk}
spec:
  rounds: 1000                   # at most; it ends once the model has converged
  model: {name: none}
  strategy:
    name: Study
    parameters: {formula: ill ~ age + sex + strata(.site)}
  data: {name: patients}
  privacy:
    secureAggregation: {}
    columns:
    - {name: ill, categories: ["no", "yes"]}
    - {name: age}
    - {name: sex, categories: [female, male]}
  clientGroups:
  - name: sites
    external: {federation: heart}
