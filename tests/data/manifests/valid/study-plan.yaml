# A study with several models, whose order and removed settings must survive the API server.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: study-plan
spec:
  rounds: 1000
  model: {name: none}
  data: {name: table, path: patients.csv}
  clientGroups:
    - {name: sites, replicas: 3}
  strategy:
    name: Study
    parameters:
      formula: ill ~ arm + age + stage
      by: arm
      subset: age >= 30
      derived:
        - {name: retired, expression: age >= 65}
      labels: {arm: Treatment}
      units: {pressure: mmHg}
      models:
        - {name: short, formula: ill ~ arm + age}
        - {name: older, subset: retired}
        - {name: all ages, without: [subset]}
        - {name: blood pressure, formula: pressure ~ arm + age, robust: true}
