apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: masked
spec:
  clientGroups:
  - external:
      members:
      - north
      - south
      - lake
    name: hospitals
  data:
    name: patients
    parameters:
      classes:
      - 0
      - 1
      label: ill
  model:
    name: logistic
  privacy:
    columns:
    - name: age
    - name: weight
    - categories:
      - east
      - main
      - west
      name: ward
    - name: smoker
    - name: year
    secureAggregation: {}
  rounds: 25
  strategy:
    name: Newton
