# Your own training code: the class in my_package/client.py, which is imported from the folder of this file.
# Requires scikit-learn: pip install scikit-learn
# Run it: fedjob run examples/03-own-trainer/job.yaml
# On a cluster, with an image from the Dockerfile here: fedjob submit examples/03-own-trainer/job.yaml --image NAME
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: own-trainer
spec:
  rounds: 10
  model: {name: sgd-classifier}          # any name: your trainer defines the model
  data:
    name: digits
    partition: {scheme: Dirichlet, alpha: 0.5}
  training:
    epochs: 2
    learningRate: 0.1
    parameters: {alpha: 0.0001}          # any values; your trainer reads them as config.parameters
  clientGroups:
  - name: clients
    replicas: 3
    trainer: my_package.client:MyTrainer
  objective: {metric: accuracy, mode: Max}
