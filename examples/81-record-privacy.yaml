# Differential privacy for records: each site adds noise, so that no update tells much about one of its examples.
#   fedjob check examples/81-record-privacy.yaml    # the epsilon of the whole job, before it runs
#   fedjob run examples/81-record-privacy.yaml
# The noise is secret, so two runs end with different models.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: record-privacy
spec:
  rounds: 20
  model: {name: softmax}
  data:
    name: digits
    partition: {scheme: IID}
  training: {epochs: 1, batchSize: 60, learningRate: 1}   # 60 examples in an average batch
  privacy:
    differential:
      unit: Record
      clipNorm: 1                  # of each example's gradient
      noiseMultiplier: 2.08
      delta: 1.0e-5
      maxEpsilon: 4                # the job completes before a round could exceed it
  clientGroups:
  - name: sites
    replicas: 3
