# expect: spec.code.fallback: is only for an archive without requirements; remove it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-git-fallback}
spec:
  rounds: 3
  model: {name: net}
  code: {git: {url: 'https://example.org/a', commit: 0123456789abcdef0123456789abcdef01234567}, fallback: true}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
