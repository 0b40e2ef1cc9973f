# expect: spec.clientGroups[0].image: is not allowed for external groups, except those of a federation without a project
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: project-with-image}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - name: sites
    external: {federation: heart, project: heart-risk}
    image: team/unet@sha256:abababababababababababababababababababababababababababababababab
