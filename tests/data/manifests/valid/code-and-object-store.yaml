apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: code-and-object-store}
spec:
  rounds: 1
  model: {name: own, initFrom: {file: "s3://study/start.safetensors"}}
  clientGroups: [{name: clients, replicas: 1, trainer: "own:Trainer"}]
  objectStore: {secretRef: {name: store}}
  results: {url: 's3://bucket/runs', secretName: results-store}
  code:
    configMap: code
    digest: sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    groups: [clients]
    torch: true
    fallback: true
