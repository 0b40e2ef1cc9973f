# expect: spec.code.git.url: must be like https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH; a user and a password for HTTPS belong in the Secret that secretName names
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-url-password}
spec:
  rounds: 3
  model: {name: net}
  code: {git: {url: 'https://me:token@example.org/a', commit: 0123456789abcdef0123456789abcdef01234567}}
  clientGroups:
  - {name: clients, replicas: 1, trainer: train.py}
  evaluation: {modes: [Clients]}
