# Every field there is.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: everything}
spec:
  rounds: 10
  seed: 7
  inputs: [scans/*.npy]
  model:
    name: cnn
    parameters: {channels: [16, 32], dropout: 0.1, nested: {deep: [true, null, text]}}
    initFrom: {federatedJob: {name: earlier, checkpoint: Round, round: 4}}
    maxBytes: 1000000000
  data:
    name: mnist
    path: /data/mnist
    partition: {scheme: Dirichlet, alpha: 0.5}
    parameters: {normalize: true}
    maxTrainSamples: 10000
    maxTestSamples: 1000
  training:
    epochs: 1
    localSteps: 20
    batchSize: 64
    learningRate: 0.05
    optimizer: {name: SGD, parameters: {momentum: 0.9}}
    learningRateSchedule: {name: Cosine, parameters: {minLearningRate: 0.001}}
    parameters: {labelSmoothing: 0.1}
    mixedPrecision: BFloat16
    gradientAccumulation: 2
    maxGradNorm: 1.5
    updateType: Float16
    localBaseline: false
    vectorize: false
  strategy: {name: FedAvg, weighting: Uniform, maxWeightRatio: 2.5, maxExamples: 5000, parameters: {}}
  roundPolicy:
    clientsPerRound: 50%
    overSelect: 10%
    minReports: 8
    deadlineSeconds: 600
    maxAttempts: 5
    onQuorumLoss: Fail
  minClients: 12
  joinWaitSeconds: 0
  lateJoiners: Refuse
  startupDeadlineSeconds: 300
  clientPods: PerRound
  clientGroups:
  - name: gpu
    replicas: 18
    maxReplicas: 30
    image: registry.example/clients/cnn:1
    device: CPU
    gpus: 1
    resources: {cpu: 4, memory: 16Gi, ephemeralStorage: 50Gi}
    backoffLimit: 0
    training: {localSteps: 40, batchSize: 64}
    data: {path: /data/large, maxTrainSamples: 20000}
    volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
    template:
      metadata: {labels: {team: vision}}
      spec:
        tolerations: [{key: gpu, operator: Exists}]
        containers: [{name: client, resources: {limits: {memory: 4Gi}}}]
  - name: own
    replicas: 0
    maxReplicas: 4
    trainer: my_package.client:MyTrainer
    training: {epochs: 2}
    device: GPU
  - name: outside
    external: {minClients: 2, members: [north, south], tokenSecretRef: {name: outside-token}}
  aggregator:
    replicas: 3
    replication: {ack: Majority}
    storage: {size: 10Gi, storageClassName: fast, keepEveryRounds: 5, retentionPolicy: {whenDeleted: Delete}}
    template: {spec: {priorityClassName: high}}
  evaluation:
    periodRounds: 2
    initialModel: true
    modes: [Evaluator, Clients]
    deadlineSeconds: 120
    data: {name: mnist, path: /data/held-out, parameters: {}, maxTestSamples: 500}
    gpus: 1
    resources: {cpu: 500m}
    template: {spec: {nodeSelector: {gpu: small}}}
  objective: {metric: loss, mode: Min}
  stop: {target: 0.02, patienceRounds: 5, minDelta: 0.001}
  suspend: true
  activeDeadlineSeconds: 7200
  ttlSecondsAfterFinished: 86400
  serve: {replicas: 2}
  managedBy: kueue.x-k8s.io/multikueue
  clientState: {persistent: false, size: 5Gi, storageClassName: fast}
  results: {claimName: out, path: runs, template: {spec: {serviceAccountName: writer}}}
  commonMetadata: {labels: {cost-centre: research}, annotations: {example.com/owner: ada}}
