# Trains job.yaml every week, from the model of the last complete run. See docs/consortium/federation.md.
# Apply it in the namespace of the Federation: kubectl apply -n studies -k examples/36-recurring
resources: [cronjob.yaml]
configMapGenerator:
- name: weekly
  files: [next_job.py, job.yaml]
