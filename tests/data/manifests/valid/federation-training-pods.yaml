apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation-training-pods}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  code:
    configMap: unet-code
    digest: sha256:abababababababababababababababababababababababababababababababab
    groups: [hospitals]
  clientGroups:
  - name: hospitals
    external: {federation: imaging}
    trainer: train.py
    image: registry.example.org/team/unet@sha256:abababababababababababababababababababababababababababababababab
    gpus: 1
