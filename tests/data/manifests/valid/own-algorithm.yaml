apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: own-algorithm}
spec:
  rounds: 3
  model: {name: softmax}
  data: {name: digits}
  strategy:
    name: my_package.drift:Corrected
    parameters: {stepSize: 0.5}
    traits:
      trains: true
      hasSiteCode: true
      needsAllSites: true
      stopsItself: false
      readsEachSite: false
      keepsMemory: false
      needsSgd: true
      fitsRegression: false
      hasQueries: true
      growsModel: true
  clientGroups:
  - {name: clients, replicas: 2}
