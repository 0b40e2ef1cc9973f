# expect: spec.code.git: cannot be combined with configMap; remove one of them
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-twice}
spec:
  rounds: 3
  model: {name: net}
  code: {git: {url: 'https://example.org/a', commit: 0123456789abcdef0123456789abcdef01234567}, configMap: a, digest: 'sha256:0000000000000000000000000000000000000000000000000000000000000000'}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
