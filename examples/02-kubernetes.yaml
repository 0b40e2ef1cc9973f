# The job of 01-minimal.yaml, on a cluster: kubectl apply -f examples/02-kubernetes.yaml
# It also runs on this machine: fedjob run examples/02-kubernetes.yaml
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: digits
spec:
  rounds: 20
  seed: 1

  model:
    name: mlp
    parameters: {hiddenSizes: [64]}

  data:
    name: digits
    partition: {scheme: Dirichlet, alpha: 0.5}

  training:
    epochs: 3
    batchSize: 16
    learningRate: 0.05
    optimizer: {name: SGD, parameters: {momentum: 0.9}}

  clientGroups:
  - name: clients
    replicas: 5              # five pods
    # gpus: 1                # GPUs of each client (docs/operate/gpus.md)
    # image: …               # or your own, built FROM the client image, with `trainer: my_package.client:MyTrainer`
    # template: {…}          # PodTemplateSpec: node selectors, tolerations, volumes, resources

  aggregator:
    storage:
      size: 1Gi              # a volume that outlives the job, unless retentionPolicy.whenDeleted is Delete

  roundPolicy:
    deadlineSeconds: 600     # for one attempt at a round, once its participants are ready

  objective:
    metric: accuracy
    mode: Max

  ttlSecondsAfterFinished: 86400   # deletes the job after a day
