# expect: spec.code.git.path: must be a relative path with slashes, and without a part ..
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-path-outside}
spec:
  rounds: 3
  model: {name: net}
  code: {git: {url: 'https://example.org/a', commit: 0123456789abcdef0123456789abcdef01234567, path: a/../..}}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
