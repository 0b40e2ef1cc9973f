# expect: spec.code.requirements: must be a relative path with slashes, and without a part ..
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-requirements-outside}
spec:
  rounds: 3
  model: {name: net}
  code: {git: {url: 'https://example.org/a', commit: 0123456789abcdef0123456789abcdef01234567}, requirements: /etc/needs.txt}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
