# After the training: predict, download the model, and show its curves.
# Run it: fedjob run examples/42-serve-and-predict.yaml --dir runs/served --tensorboard runs/curves
# Then:   fedjob predict runs/served                                   predict held-out digits
#         fedjob predict runs/served --image seven.png --invert        your own image (pip install pillow)
#         fedjob predict runs/served --inputs rows.csv --checkpoint final
#         fedjob model pull runs/served --format npz                   download the model, with a model card
# On a cluster, two pods answer POST /predict at the Service "served-serve" once the job is complete:
#         kubectl fedjob submit examples/42-serve-and-predict.yaml --watch
#         kubectl fedjob predict served --inputs rows.csv
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: served}
spec:
  rounds: 20
  seed: 1
  model: {name: softmax}
  data: {name: digits, partition: {scheme: Dirichlet, alpha: 0.5}}
  training: {epochs: 3, batchSize: 16, learningRate: 0.1}
  clientGroups:
  - {name: clients, replicas: 3}
  evaluation: {modes: [Evaluator, Clients]}
  objective: {metric: accuracy, mode: Max}
  serve: {replicas: 2}       # only on a cluster; `fedjob run` ignores it
