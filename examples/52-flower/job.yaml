# Manifest of the Flower app in this folder. `fedjob run examples/52-flower` trains the same model, and saves it.
# Requires PyTorch and Flower: pip install torch flwr
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: flower-digits
spec:
  rounds: 5
  model:
    name: flower
    parameters:
      serverapp: flower_app.server_app:app
      clientapp: flower_app.client_app:app
      config: {num-server-rounds: 5, hidden: 32, lr: 0.1}     # context.run_config
      order: [1, 0, 6, 2, 4, 5, 3, 8, 7]                      # order of the network's arrays, which are stored by name
  data:
    name: flower                         # the app reads its own data
    partition: {scheme: IID}             # sets partition-id and num-partitions
  training:
    parameters: {lr: 0.1}                # the config record of train messages
  strategy: {name: FedAvg}
  clientGroups:
  - name: clients
    replicas: 3
    trainer: fedjob_client.flower:App
  evaluation: {modes: [Clients]}         # each client on its own held-out examples
