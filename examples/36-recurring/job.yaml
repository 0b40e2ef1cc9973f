# The job of each week. next_job.py gives it its name and its initial model; any other change needs a new approval.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: weekly}
spec:
  rounds: 20
  model: {name: logistic}
  data:
    name: patients
    parameters: {label: ill, classes: ["no", "yes"]}
  strategy: {weighting: Uniform}
  evaluation: {modes: [Clients]}
  privacy:
    secureAggregation: {}
    columns:
    - {name: age}
    - {name: sex, categories: [female, male]}
  clientGroups:
  - name: sites
    external: {federation: heart}
  ttlSecondsAfterFinished: 7776000   # 90 days: a job has to exist until a later one is complete
