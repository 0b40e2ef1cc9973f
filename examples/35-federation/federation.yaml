# One address for all jobs of a namespace, published by gateway.yaml. See docs/consortium/federation.md.
apiVersion: fedjob.dev/v1alpha1
kind: Federation
metadata: {name: heart}
spec:
  url: https://heart.example.org
  members: [north, south, east, west]
  behindProxy: true              # the Gateway ends the sites' TLS
