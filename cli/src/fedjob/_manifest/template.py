"""The commented example manifest that ``fedjob init`` writes if it is given neither data nor a Flower app."""

from typing import Final

from fedjob_protocol._registry.builtin import DATA_SETS, MODELS

TEMPLATE: Final = f"""\
# A federated training job. Run it on this machine with `fedjob run FILE`, check it with `fedjob check FILE`, or
# submit it to a cluster with `kubectl apply -f FILE`. Optional fields are commented out: remove "# " to use them.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: my-job                  # lower-case letters, digits and dashes; at most 40 characters
spec:
  rounds: 20
  seed: 0                       # the same seed gives the same model

  model:
    name: mlp                   # built in: {", ".join(MODELS)}; any name with your own trainer
    parameters: {{hiddenSizes: [64]}}
    # initFrom: {{file: start.safetensors}}

  data:
    name: digits                # built in: {", ".join(DATA_SETS)}
    # path: /data/mnist         # for data sets that are read from files
    partition:                  # how to divide the data among the clients; remove it if each has its own
      scheme: Dirichlet         # IID, Dirichlet, Shards, ByLabel, QuantitySkew, ByUser
      alpha: 0.5                # smaller values make the clients more different
    # maxTrainSamples: 1000

  training:                     # for each client in each round
    epochs: 5
    batchSize: 32
    # learningRate: 0.1         # default: one that suits the model and the optimizer
    # optimizer: {{name: SGD, parameters: {{momentum: 0.9}}}}
    # localBaseline: true       # also train alone, to compare; needs Clients among evaluation.modes

  # strategy: {{name: FedAdam, parameters: {{clipNorm: 10}}}}   # how to aggregate the updates; default: FedAvg

  roundPolicy:
    # clientsPerRound: 50%      # a number or a percentage; default: all clients
    # overSelect: 1             # with clientsPerRound: select one more, in case one is slow
    # minReports: 2             # updates that are enough at the deadline; default: clientsPerRound
    deadlineSeconds: 300
    maxAttempts: 3
    onQuorumLoss: Wait          # or Fail

  clientGroups:
  - name: clients
    replicas: 5
    # trainer: my_package.client:MyTrainer    # your own model, imported from the folder of this file
    # data: {{path: /data/hospital-a}}          # instead of spec.data

  evaluation:
    periodRounds: 1             # evaluate after every round, on held-out data
    # modes: []                 # no evaluation; remove the objective, too

  objective: {{metric: accuracy, mode: Max}}    # selects the best model
  # stop: {{target: 0.97, patienceRounds: 5}}   # stop before the last round
  # activeDeadlineSeconds: 3600
"""  # noqa: S608 - not SQL
WITH_BASELINE: Final = TEMPLATE.replace("# localBaseline: true ", "localBaseline: true   ").replace(
    "# modes: []                 # no evaluation; remove the objective, too", "modes: [Evaluator, Clients]"
)
"""The template with ``localBaseline`` switched on, and with the evaluation by clients that it needs."""
