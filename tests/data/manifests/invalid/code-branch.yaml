# expect: spec.code.git.commit: must be the full hash of a commit, since a branch or tag can move; `git rev-parse HEAD` prints it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-branch}
spec:
  rounds: 3
  model: {name: net}
  code: {git: {url: 'https://example.org/a', commit: main}}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
