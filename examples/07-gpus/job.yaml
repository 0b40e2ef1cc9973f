# Two hospitals train a Lightning model on GPU pods, with the code from Git and no image of their own. See README.md.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: scans
spec:
  rounds: 10
  model: {name: lesions}                 # any name: the script defines the model
  code:
    git:
      url: https://git.example.org/team/fedjob
      commit: "0000000000000000000000000000000000000000"   # from `git rev-parse HEAD`
      path: examples/07-gpus
    requirements: requirements.txt
  clientGroups:
  - {name: north, replicas: 1, gpus: 1, trainer: train.py, data: {claimName: north-scans}}
  - {name: south, replicas: 1, gpus: 1, trainer: train.py, data: {claimName: south-scans}, args: [batch_size=32]}
  evaluation: {modes: [Clients]}
  objective: {metric: accuracy, mode: Max}
