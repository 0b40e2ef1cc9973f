# expect: spec.clientGroups[0].external.tokenSecretRef: is not for a federation, whose sites need no tokens; remove it
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: federation-with-tokens}
spec:
  rounds: 3
  model: {name: mlp}
  data: {name: digits}
  clientGroups:
  - {name: sites, external: {federation: heart, tokenSecretRef: {name: door}}}
