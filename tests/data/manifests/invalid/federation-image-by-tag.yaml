# expect: spec.clientGroups[0].image: must be NAME@sha256:DIGEST, since sites approve an image by its digest; `docker buildx imagetools inspect NAME:TAG` shows it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation-image-by-tag}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart}, image: "team/unet:1.0"}
