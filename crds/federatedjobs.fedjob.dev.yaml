# Made from the code by `make generate`: change the code, not this file.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: federatedjobs.fedjob.dev
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  group: fedjob.dev
  scope: Namespaced
  names:
    kind: FederatedJob
    listKind: FederatedJobList
    plural: federatedjobs
    singular: federatedjob
    shortNames:
    - fj
    categories:
    - all
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: 'A federated training job: an aggregator, its clients, and the rounds they train together.'
        type: object
        required:
        - spec
        properties:
          apiVersion:
            description: fedjob.dev/v1alpha1.
            type: string
          kind:
            description: FederatedJob.
            type: string
          metadata:
            type: object
            properties:
              name:
                type: string
          spec:
            description: Desired state of the job. Every field can be corrected until round 1 is committed. Afterwards the
              learning rate and its schedule, epochs, localSteps, args, replicas and further groups can change between rounds;
              rounds, stop, deadlines and the settings of a job's end at any time; and images, resources and templates while
              the job is suspended.
            type: object
            properties:
              rounds:
                description: Number of rounds; 0 only evaluates the initial model. It cannot fall below the committed rounds.
                  A complete job goes on if it is raised.
                type: integer
                minimum: 0
                maximum: 1000000
              seed:
                description: 'Seed of all randomness: initial model, partition, selection, training. Default 0.'
                type: integer
                minimum: 0
                maximum: 9007199254740991
                default: 0
              model:
                description: The model to train.
                type: object
                properties:
                  name:
                    description: A built-in model (cnn, cox, image-classifier, language-model, linear, logistic, mlp, none,
                      poisson, softmax, text-classifier, trees), or any name if all groups have a custom trainer.
                    type: string
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    minLength: 1
                    maxLength: 63
                  parameters:
                    description: 'Parameters of the model, such as the sizes of its layers. Default: the model''s defaults.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    default: {}
                  exclude:
                    description: 'Patterns of tensors that stay at each client and are only trained there, such as `head.*`.
                      Default: none.'
                    type: array
                    maxItems: 64
                    items:
                      type: string
                      minLength: 1
                      maxLength: 253
                    x-kubernetes-list-type: atomic
                    default: []
                  initFrom:
                    description: 'Source of the initial model. Default: the ready client with the lowest index creates it
                      from `seed`.'
                    type: object
                    properties:
                      federatedJob:
                        description: A checkpoint of another FederatedJob.
                        type: object
                        properties:
                          name:
                            description: Name of the other job.
                            type: string
                            pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                            minLength: 1
                            maxLength: 40
                          checkpoint:
                            description: 'The checkpoint: Best (that job''s result: the best by its objective, or without
                              one the newest), Final (the newest) or Round. Default Best.'
                            type: string
                            enum:
                            - Best
                            - Final
                            - Round
                            default: Best
                          round:
                            description: Number of the round; required for checkpoint Round, and only allowed there.
                            type: integer
                            minimum: 0
                            maximum: 1000000
                        required:
                        - name
                        x-kubernetes-validations:
                        - rule: self.checkpoint != 'Round' || has(self.round)
                          message: is required for checkpoint Round
                          reason: FieldValueRequired
                          fieldPath: .round
                        - rule: '!has(self.round) || self.checkpoint == ''Round'''
                          message: is only for checkpoint Round
                          reason: FieldValueForbidden
                          fieldPath: .round
                      claim:
                        description: A safetensors file on a volume.
                        type: object
                        properties:
                          name:
                            description: Name of the PersistentVolumeClaim.
                            type: string
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            minLength: 1
                            maxLength: 253
                          path:
                            description: Path of the file on the volume.
                            type: string
                            minLength: 1
                            maxLength: 4096
                        required:
                        - name
                        - path
                      file:
                        description: A safetensors file in an object store (s3://, gs://, az://), or, with `fedjob run`, a
                          local file.
                        type: string
                        minLength: 1
                        maxLength: 4096
                    x-kubernetes-validations:
                    - rule: '[has(self.federatedJob), has(self.claim), has(self.file)].exists_one(given, given)'
                      message: needs exactly one of federatedJob, claim and file
                      reason: FieldValueInvalid
                    - rule: '!has(self.file) || self.file.matches(''^(s3|gs|az)://'')'
                      message: is only for `fedjob run`; on a cluster use federatedJob or claim, or the URL of an object
                      reason: FieldValueForbidden
                      fieldPath: .file
                  maxBytes:
                    description: Maximum size of the model in bytes. Default 8589934592 (8 GiB).
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                    default: 8589934592
                required:
                - name
              data:
                description: The data that clients train on. Required unless each group has its own data or a custom trainer.
                type: object
                properties:
                  name:
                    description: A built-in data set (cifar10, csv, digits, images, mnist, npz, synthetic-linear, synthetic-logistic,
                      table, texts), or any name if all groups have a custom trainer.
                    type: string
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    minLength: 1
                    maxLength: 63
                  path:
                    description: 'File or folder of the data in the client''s file system, or its URL: `s3://`, `gs://` or
                      `az://`. Default: depends on the dataset.'
                    type: string
                    minLength: 1
                    maxLength: 4096
                  claimName:
                    description: 'An existing PersistentVolumeClaim with the data, which pods mount read-only at `/fedjob-data`.
                      `path` and `parameters.testPath` are then relative to it. Only for pods on a cluster. Default: none.'
                    type: string
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    minLength: 1
                    maxLength: 253
                  partition:
                    description: 'Partition of the data among the clients. Required if several clients read the same data.
                      Default: each client trains on all its data.'
                    type: object
                    properties:
                      scheme:
                        description: IID, Dirichlet (label proportions differ), Shards (sorted by label, cut and dealt), ByLabel
                          (whole classes for each client), QuantitySkew (sizes differ) or ByUser (whole users, named by `parameters.user`).
                        type: string
                        enum:
                        - IID
                        - Dirichlet
                        - Shards
                        - ByLabel
                        - QuantitySkew
                        - ByUser
                      alpha:
                        description: 'Concentration of the Dirichlet distribution, more than 0: smaller values make clients
                          differ more. Required for Dirichlet and QuantitySkew.'
                        type: number
                        maximum: 1000000
                        minimum: 0
                        exclusiveMinimum: true
                      shardsPerClient:
                        description: Number of shards for each client, with the scheme Shards. Default 2.
                        type: integer
                        minimum: 1
                        maximum: 10000
                    required:
                    - scheme
                    x-kubernetes-validations:
                    - rule: '!(self.scheme in [''Dirichlet'', ''QuantitySkew'']) || has(self.alpha)'
                      message: is required for the schemes Dirichlet and QuantitySkew
                      reason: FieldValueRequired
                      fieldPath: .alpha
                    - rule: '!has(self.alpha) || self.scheme in [''Dirichlet'', ''QuantitySkew'']'
                      message: is only for Dirichlet and QuantitySkew
                      reason: FieldValueForbidden
                      fieldPath: .alpha
                    - rule: '!has(self.shardsPerClient) || self.scheme == ''Shards'''
                      message: is only for Shards
                      reason: FieldValueForbidden
                      fieldPath: .shardsPerClient
                  parameters:
                    description: 'Parameters of the dataset, such as the names of arrays or columns. Default: the dataset''s
                      defaults.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    default: {}
                  maxTrainSamples:
                    description: 'Maximum number of training examples, before partitioning. Default: all.'
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  maxTestSamples:
                    description: 'Maximum number of held-out examples. Default: all.'
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                required:
                - name
              training:
                description: 'Local training of a client in one round. Default: one epoch, with the model''s optimizer and
                  rate.'
                type: object
                properties:
                  epochs:
                    description: Passes over the client's data in one round. Default 1.
                    type: integer
                    minimum: 1
                    maximum: 1000000
                    default: 1
                  batchSize:
                    description: Examples per step. Default 32; 16 for text-classifier, and 4 for language-model.
                    type: integer
                    minimum: 1
                    maximum: 10000000
                  learningRate:
                    description: 'Learning rate, more than 0. Default with SGD: 0.1, but 0.01 for linear and poisson. With
                      other optimizers: 0.001, but 0.01 for regressions and softmax. For pretrained models: 0.00005 (language-model:
                      0.00001, with lora: 0.0005, with SGD: 0.001), which the model''s parameter adaptRate fits to the base,
                      and the schedule Cosine.'
                    type: number
                    maximum: 1000000
                    minimum: 0
                    exclusiveMinimum: true
                  optimizer:
                    description: The optimizer. Default SGD; Adam for pretrained models.
                    type: object
                    properties:
                      name:
                        description: SGD or Adam; AdamW for pretrained models and `TorchTrainer`; or a name that your own
                          trainer understands. Default SGD.
                        type: string
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        minLength: 1
                        maxLength: 63
                        default: SGD
                      parameters:
                        description: 'Parameters of the optimizer. For SGD: momentum, weightDecay. For Adam and AdamW: beta1,
                          beta2, epsilon, weightDecay. Default momentum 0, beta1 0.9, beta2 0.999, epsilon 1e-8, weightDecay
                          0 (for AdamW, 0.01).'
                        type: object
                        maxProperties: 64
                        additionalProperties:
                          type: number
                        default: {}
                  parameters:
                    description: 'Parameters of your own trainer. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    default: {}
                  localSteps:
                    description: 'Steps of the optimizer in one round, in place of epochs. The next round continues the pass
                      over the data. Default: the number of steps follows from `epochs`.'
                    type: integer
                    minimum: 1
                    maximum: 1000000
                  mixedPrecision:
                    description: 'With PyTorch: compute the forward passes of a training in BFloat16 or Float16. Default:
                      in the model''s type.'
                    type: string
                    enum:
                    - BFloat16
                    - Float16
                  gradientAccumulation:
                    description: 'With PyTorch: number of batches whose gradients are accumulated for one step. Default 1.'
                    type: integer
                    minimum: 1
                    maximum: 100000
                  maxGradNorm:
                    description: 'With PyTorch: clip the gradient of each step to this Euclidean norm, more than 0. Default:
                      no clipping.'
                    type: number
                    maximum: 1000000
                    minimum: 0
                    exclusiveMinimum: true
                  updateType:
                    description: 'Int8, Int4 and Int2 round the updates and the model''s steps to so many bits for each weight.
                      Float16 rounds only the updates. Default: nothing is rounded.'
                    type: string
                    enum:
                    - Float16
                    - Int8
                    - Int4
                    - Int2
                  localBaseline:
                    description: Each client also trains a model on its data alone. That model stays at the client, and the
                      report compares it with the federated model. Default false.
                    type: boolean
                  vectorize:
                    description: Train the clients that share a pod or process (`clientsPerPod`) together, as one computation.
                      The result differs only by rounding. Only built-in models do so; a custom trainer keeps its ordinary
                      loop. Default false.
                    type: boolean
                  learningRateSchedule:
                    description: 'Schedule of the learning rate over the rounds. Default: constant; Cosine for a pretrained
                      model without `learningRate`.'
                    type: object
                    properties:
                      name:
                        description: Constant, Step (times gamma after every everyRounds rounds), Exponential (times gamma
                          after every round) or Cosine (down to minLearningRate over all rounds).
                        type: string
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        minLength: 1
                        maxLength: 63
                      parameters:
                        description: 'Parameters of the schedule. For Step: everyRounds, gamma (default 0.1). For Exponential:
                          gamma. For Cosine: minLearningRate (default 0).'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        default: {}
                    required:
                    - name
                default:
                  epochs: 1
                  parameters: {}
              strategy:
                description: Aggregation of updates to the next model. Default FedAvg.
                type: object
                properties:
                  name:
                    description: A built-in strategy (Boosting, FedAdagrad, FedAdam, FedAvg, FedAvgM, FedNova, FedProx, FedYogi,
                      Krum, Median, MultiKrum, Newton, Scaffold, Study, TrimmedMean), your own strategy or algorithm as `module:Class`,
                      or an entry point of a package in the images. Default FedAvg, which with the model trees means Boosting.
                    type: string
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$|^[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_.]*$
                    minLength: 1
                    maxLength: 253
                    default: FedAvg
                  weighting:
                    description: 'Weight of an update in a mean: Examples (its number of training examples) or Uniform. Strategies
                      without a mean ignore it. Default Examples; Uniform with differential privacy for clients. Otherwise,
                      a training with secure aggregation has to state it.'
                    type: string
                    enum:
                    - Examples
                    - Uniform
                  maxWeightRatio:
                    description: 'With weighting by examples: maximum weight of an update, as a multiple of the median number
                      of examples that the participants announce before a round. Not with scripts, `clientPods: PerRound`
                      or Scaffold. Default: no limit.'
                    type: number
                    minimum: 1
                    maximum: 1000000
                  maxExamples:
                    description: 'With weighting by examples: maximum weight of an update. Default: no limit.'
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  parameters:
                    description: 'Parameters of the strategy. Default: the strategy''s defaults.'
                    type: object
                    properties:
                      clipNorm:
                        description: L2 norm to which longer updates are scaled down (strategies with a mean).
                        type: number
                        maximum: 1000000000000.0
                        minimum: 0
                        exclusiveMinimum: true
                      serverLearningRate:
                        description: Step size of the aggregator (FedAvgM, FedAdam, FedYogi, FedAdagrad, Scaffold).
                        type: number
                        maximum: 1000000.0
                        minimum: 0
                        exclusiveMinimum: true
                      beta1:
                        description: Decay rate of the moving average of the updates (FedAdam, FedYogi, FedAdagrad).
                        type: number
                        minimum: 0
                        maximum: 1
                        exclusiveMaximum: true
                      tau:
                        description: Added to the square root of v_t, the second moment of the updates, to limit the step
                          size (FedAdam, FedYogi, FedAdagrad).
                        type: number
                        maximum: 1000000.0
                        minimum: 0
                        exclusiveMinimum: true
                      flowerArithmetic:
                        description: Compute as Flower's strategy does (FedAdam, FedYogi, FedAdagrad, TrimmedMean, MultiKrum).
                        type: boolean
                      beta2:
                        description: Decay rate of the moving average of the squared updates (FedAdam, FedYogi).
                        type: number
                        minimum: 0
                        maximum: 1
                        exclusiveMaximum: true
                      momentum:
                        description: Share of the last step that is added to the next one (FedAvgM).
                        type: number
                        minimum: 0
                        maximum: 1
                        exclusiveMaximum: true
                      nesterov:
                        description: Use Nesterov momentum, as DiLoCo does (FedAvgM).
                        type: boolean
                      mu:
                        description: Weight of the proximal term that keeps clients near the model they start from (FedProx).
                        type: number
                        minimum: 0
                        maximum: 1000000.0
                      byzantine:
                        description: Number of clients per round that may send arbitrary updates (Krum, MultiKrum).
                        type: integer
                        minimum: 0
                        maximum: 498
                      select:
                        description: Number of updates to average (MultiKrum).
                        type: integer
                        minimum: 1
                        maximum: 1000
                      ridge:
                        description: Strength of the ridge penalty, which is this value times half the sum of the squared
                          coefficients of the standardised inputs (Newton).
                        type: number
                        minimum: 0
                        maximum: 1000000000000.0
                      omitInestimable:
                        description: Give collinear and separating columns no estimate, instead of failing (Newton).
                        type: boolean
                      trimFraction:
                        description: Share of the values to leave out at each end; one half leaves the median (TrimmedMean).
                        type: number
                        minimum: 0
                        maximum: 0.5
                    x-kubernetes-preserve-unknown-fields: true
                    default: {}
                  traits:
                    description: 'The traits of your own algorithm. The operator needs them here, because it never imports
                      your code. `fedjob run` and `fedjob submit` fill them in. Default: the traits of a strategy that takes
                      a mean, such as FedAvg.'
                    type: object
                    properties:
                      trains:
                        description: The algorithm calls the clients' trainers. If false, it computes sums of their tables,
                          on the CPU. Default true.
                        type: boolean
                        default: true
                      hasSiteCode:
                        description: Clients run a part of the algorithm. If false, they send a plain update and do not need
                          the algorithm's code. Default true.
                        type: boolean
                        default: true
                      needsAllSites:
                        description: Every client takes part in every step. Default false.
                        type: boolean
                        default: false
                      stopsItself:
                        description: The algorithm decides when it is done, and the job fails if `spec.rounds` ends before
                          that. Default false.
                        type: boolean
                        default: false
                      readsEachSite:
                        description: The algorithm reads the answers of individual sites, not only their totals. Default false.
                        type: boolean
                        default: false
                      keepsMemory:
                        description: Clients keep arrays for the algorithm between rounds. Default false.
                        type: boolean
                        default: false
                      needsSgd:
                        description: The algorithm corrects or counts the steps of the local training, so the optimizer must
                          be SGD. Default false.
                        type: boolean
                        default: false
                      fitsRegression:
                        description: The algorithm estimates the coefficients of the regression in `spec.model`. Default false.
                        type: boolean
                        default: false
                      hasQueries:
                        description: Within a round, the algorithm sends queries to all sites; each query may depend on the
                          totals of earlier ones. Implies `needsAllSites`. Default false.
                        type: boolean
                      growsModel:
                        description: The shapes of the model's tensors may change from round to round. Default false.
                        type: boolean
                x-kubernetes-validations:
                - rule: '!has(self.parameters.beta1) || !(self.name in [''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.beta1
                - rule: '!has(self.parameters.beta2) || !(self.name in [''FedAdagrad'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                    ''FedProx'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.beta2
                - rule: '!has(self.parameters.byzantine) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'',
                    ''FedNova'', ''FedProx'', ''FedYogi'', ''Median'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.byzantine
                - rule: has(self.parameters.byzantine) || !(self.name in ['Krum', 'MultiKrum'])
                  message: is required for this strategy
                  reason: FieldValueRequired
                  fieldPath: .parameters.byzantine
                - rule: '!has(self.parameters.clipNorm) || !(self.name in [''FedNova'', ''Krum'', ''Median'', ''MultiKrum'',
                    ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.clipNorm
                - rule: '!has(self.parameters.flowerArithmetic) || !(self.name in [''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''Krum'', ''Median'', ''Newton'', ''Scaffold''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.flowerArithmetic
                - rule: '!has(self.parameters.momentum) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedNova'',
                    ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.momentum
                - rule: '!has(self.parameters.mu) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'',
                    ''FedNova'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.mu
                - rule: has(self.parameters.mu) || !(self.name in ['FedProx'])
                  message: is required for this strategy
                  reason: FieldValueRequired
                  fieldPath: .parameters.mu
                - rule: '!has(self.parameters.nesterov) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedNova'',
                    ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.nesterov
                - rule: '!has(self.parameters.omitInestimable) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'',
                    ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Scaffold'',
                    ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.omitInestimable
                - rule: '!has(self.parameters.ridge) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'',
                    ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.ridge
                - rule: '!has(self.parameters.select) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'',
                    ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.select
                - rule: '!has(self.parameters.serverLearningRate) || !(self.name in [''FedAvg'', ''FedNova'', ''FedProx'',
                    ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.serverLearningRate
                - rule: '!has(self.parameters.tau) || !(self.name in [''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''Krum'',
                    ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.tau
                - rule: '!has(self.parameters.trimFraction) || !(self.name in [''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'',
                    ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold''])'
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  fieldPath: .parameters.trimFraction
                default:
                  name: FedAvg
                  parameters: {}
              roundPolicy:
                description: 'How many clients take part in a round, and how many of them must report (send an update). Default:
                  all clients, and all must report.'
                type: object
                properties:
                  clientsPerRound:
                    description: 'Number of reports (updates from clients) after which a round closes: a count, or a percentage
                      of all clients, rounded up. Default: all.'
                    pattern: ^([1-9][0-9]?|100)%$
                    minimum: 1
                    maximum: 10000
                    maxLength: 4
                    x-kubernetes-int-or-string: true
                    anyOf:
                    - type: integer
                    - type: string
                  overSelect:
                    description: 'Participants beyond clientsPerRound, so that a round need not wait for the slowest: a count,
                      or a percentage of clientsPerRound, rounded up. Default 0.'
                    pattern: ^([1-9][0-9]?|100)%$
                    minimum: 0
                    maximum: 10000
                    maxLength: 4
                    x-kubernetes-int-or-string: true
                    anyOf:
                    - type: integer
                    - type: string
                    default: 0
                  minReports:
                    description: 'Minimum number of reports to commit a round at its deadline. Default: clientsPerRound.'
                    type: integer
                    minimum: 1
                    maximum: 10000
                  deadlineSeconds:
                    description: Time limit of an attempt in seconds, once its participants are ready. Default 3600.
                    type: integer
                    minimum: 1
                    maximum: 31536000
                    default: 3600
                  maxAttempts:
                    description: 'Attempts at a round or its evaluation before onQuorumLoss applies. Each selects new participants,
                      except after an exception: then the same participants try again after 10 s, then 60 s. Default 3.'
                    type: integer
                    minimum: 1
                    maximum: 1000
                    default: 3
                  onQuorumLoss:
                    description: 'Action after maxAttempts: Wait (until enough clients are back) or Fail. Default Wait.'
                    type: string
                    enum:
                    - Wait
                    - Fail
                    default: Wait
                  onSilence:
                    description: 'Action when a participant gives no sign of life: Wait (until the deadline) or LeaveOut (go
                      on without it, if minReports and the sites allow that, which changes the model). Default Wait.'
                    type: string
                    enum:
                    - Wait
                    - LeaveOut
                default:
                  overSelect: 0
                  deadlineSeconds: 3600
                  maxAttempts: 3
                  onQuorumLoss: Wait
              minClients:
                description: 'Minimum number of ready clients; with fewer, the job does not start, or waits. With clientPods
                  PerRound: minimum number of clients that are not lost. Default: clientsPerRound.'
                type: integer
                minimum: 1
                maximum: 10000
              joinWaitSeconds:
                description: How long the job waits for further clients before it starts with at least minClients, in seconds
                  after the first client is ready. Not used with clientPods PerRound. Default 60.
                type: integer
                minimum: 0
                maximum: 31536000
                default: 60
              lateJoiners:
                description: Accept or Refuse clients that become ready after the start. Refused clients are never selected,
                  and their pods are deleted. Default Accept.
                type: string
                enum:
                - Accept
                - Refuse
                default: Accept
              startupDeadlineSeconds:
                description: Time limit for starting the job, in seconds. After that, all pods are deleted, and the next attempt
                  follows after 1, 2, 4 … at most 30 minutes. If a running job waits this long for missing clients, it deletes
                  the pods of the other clients, and creates them again after the same time. A job whose spec or templates
                  are refused fails after this time, unless it is corrected. Default 900.
                type: integer
                minimum: 1
                maximum: 31536000
                default: 900
              clientPods:
                description: Lifetime of client pods. With PerJob, they run for the whole job. With PerRound, a pod exists
                  only while its client trains, evaluates or answers the data check, so that other clients can use its GPUs.
                  Default PerJob.
                type: string
                enum:
                - PerJob
                - PerRound
                default: PerJob
              clientGroups:
                description: Groups of similar clients.
                type: array
                minItems: 1
                maxItems: 64
                items:
                  description: A group of similar clients.
                  type: object
                  properties:
                    name:
                      description: Name of the group, unique in the job.
                      type: string
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      minLength: 1
                      maxLength: 40
                    replicas:
                      description: Number of clients. Required unless `external` is set.
                      type: integer
                      minimum: 0
                      maximum: 10000
                    maxReplicas:
                      description: 'Number of clients to partition the data for, and so the upper limit for replicas if there
                        is a partition. Default: the initial replicas.'
                      type: integer
                      minimum: 1
                      maximum: 10000
                    clientsPerPod:
                      description: Clients that share a pod, or a process of `fedjob run`, and train there one after the other.
                        Such a pod or process is called a worker. The trained model does not depend on this number. Default
                        1; `fedjob run` chooses more if the machine is too small for one process per client.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    image:
                      description: 'Container image of the clients. Default: the image of the Helm chart that suits the job''s
                        model, code and GPUs. In a federation: the image of the sites'' training pods, as `NAME@sha256:DIGEST`,
                        which they approve; by default each site''s own.'
                      type: string
                      minLength: 1
                      maxLength: 1024
                    trainer:
                      description: 'Your own trainer: a class as `package.module:Class`, or the relative path of a training
                        script such as `train.py`. Default: the built-in one for `spec.model.name`.'
                      type: string
                      pattern: ^[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_.]*$|^([A-Za-z0-9_][-A-Za-z0-9_.]*/)*[A-Za-z0-9_][-A-Za-z0-9_.]*\.py$
                      maxLength: 253
                    args:
                      description: 'Command-line arguments of the script in `trainer`, as strings. No shell reads them, and
                        no variable in them is replaced. Default: none.'
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 1024
                      x-kubernetes-list-type: atomic
                    torchrunProcesses:
                      description: 'Run the script in `trainer` under torchrun, with this many processes in each pod. Default:
                        plain Python runs the script; with several nodes, one process for each GPU.'
                      type: integer
                      minimum: 1
                      maximum: 64
                    nodes:
                      description: Pods of each client, with `gpus` each, across which torchrun runs the script in `trainer`.
                        Default 1.
                      type: integer
                      minimum: 1
                      maximum: 64
                    training:
                      description: 'The amount of training of this group''s clients in one round, so that faster clients need
                        not wait for slower ones. Default: as in `spec.training`.'
                      type: object
                      properties:
                        localSteps:
                          description: 'Steps of the optimizer in one round, in place of epochs. Default: as in `spec.training`.'
                          type: integer
                          minimum: 1
                          maximum: 1000000
                        epochs:
                          description: 'Passes over the client''s data in one round, in place of localSteps. Default: as in
                            `spec.training`.'
                          type: integer
                          minimum: 1
                          maximum: 1000000
                        batchSize:
                          description: 'Examples per step. Default: as in `spec.training`.'
                          type: integer
                          minimum: 1
                          maximum: 10000000
                    stateless:
                      description: 'Declares that the trainer keeps nothing between rounds, and that each worker can read
                        the data of all clients of the group. The workers then share each round''s clients evenly. Default:
                        true for built-in models, unless the template has volumes or init containers, or the job ties clients
                        to their pods.'
                      type: boolean
                    device:
                      description: 'Device that the clients compute on: Auto (a GPU if there is one), CPU or GPU. In a pod
                        with GPUs, Auto means GPU, and CPU is for fake ones. Default Auto.'
                      type: string
                      enum:
                      - Auto
                      - CPU
                      - GPU
                      default: Auto
                    gpus:
                      description: 'GPUs of each pod, of the kind that the cluster or site provides: by default nvidia.com/gpu.
                        They also select the image, the requests and the scratch space. In a federation: the GPUs at each
                        site, which the sites approve. Default 0.'
                      type: integer
                      minimum: 0
                      maximum: 64
                      default: 0
                    resources:
                      description: 'CPU, memory and disk space that each pod requests. In a federation: those at each site,
                        which the sites approve. Default: those of the cluster or site, which follow `gpus`.'
                      type: object
                      properties:
                        cpu:
                          description: 'Processor cores, such as 4 or 500m. Default: that of the cluster or site.'
                          pattern: ^([0-9]{1,4}(\.[0-9]{1,3})?|[0-9]{1,7}m)$
                          minimum: 1
                          maximum: 9999
                          maxLength: 8
                          x-kubernetes-int-or-string: true
                          anyOf:
                          - type: integer
                          - type: string
                        memory:
                          description: 'Main memory, such as 16Gi. It includes /dev/shm. Default: that of the cluster or site.'
                          type: string
                          pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                          maxLength: 15
                        ephemeralStorage:
                          description: 'Disk space of the node, such as 50Gi. /tmp and the home folder may grow to at least
                            this size. Default: none is reserved.'
                          type: string
                          pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                          maxLength: 15
                    backoffLimit:
                      description: How often a client's failed pod is replaced before the client counts as lost. With clientPods
                        PerRound, the limit applies each time that the client is selected. Pods that are ended by their node
                        or by the cluster do not count, and the count begins anew once a pod has run for 10 minutes and takes
                        part in a round. Default 3.
                      type: integer
                      minimum: 0
                      maximum: 1000
                      default: 3
                    data:
                      description: 'Data of this group. Default: `spec.data`.'
                      type: object
                      properties:
                        name:
                          description: 'Name of another dataset. Default: the dataset of `spec.data`.'
                          type: string
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          minLength: 1
                          maxLength: 63
                        path:
                          description: 'File or folder of the data in the client''s file system, or its URL: `s3://`, `gs://`
                            or `az://`. Default: depends on the dataset.'
                          type: string
                          minLength: 1
                          maxLength: 4096
                        claimName:
                          description: 'An existing PersistentVolumeClaim with the data, which pods mount read-only at `/fedjob-data`.
                            `path` and `parameters.testPath` are then relative to it. Only for pods on a cluster. Default:
                            none.'
                          type: string
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          minLength: 1
                          maxLength: 253
                        partition:
                          description: 'Partition of the data among the clients. Required if several clients read the same
                            data. Default: each client trains on all its data.'
                          type: object
                          properties:
                            scheme:
                              description: IID, Dirichlet (label proportions differ), Shards (sorted by label, cut and dealt),
                                ByLabel (whole classes for each client), QuantitySkew (sizes differ) or ByUser (whole users,
                                named by `parameters.user`).
                              type: string
                              enum:
                              - IID
                              - Dirichlet
                              - Shards
                              - ByLabel
                              - QuantitySkew
                              - ByUser
                            alpha:
                              description: 'Concentration of the Dirichlet distribution, more than 0: smaller values make
                                clients differ more. Required for Dirichlet and QuantitySkew.'
                              type: number
                              maximum: 1000000
                              minimum: 0
                              exclusiveMinimum: true
                            shardsPerClient:
                              description: Number of shards for each client, with the scheme Shards. Default 2.
                              type: integer
                              minimum: 1
                              maximum: 10000
                          required:
                          - scheme
                          x-kubernetes-validations:
                          - rule: '!(self.scheme in [''Dirichlet'', ''QuantitySkew'']) || has(self.alpha)'
                            message: is required for the schemes Dirichlet and QuantitySkew
                            reason: FieldValueRequired
                            fieldPath: .alpha
                          - rule: '!has(self.alpha) || self.scheme in [''Dirichlet'', ''QuantitySkew'']'
                            message: is only for Dirichlet and QuantitySkew
                            reason: FieldValueForbidden
                            fieldPath: .alpha
                          - rule: '!has(self.shardsPerClient) || self.scheme == ''Shards'''
                            message: is only for Shards
                            reason: FieldValueForbidden
                            fieldPath: .shardsPerClient
                        parameters:
                          description: 'Parameters of the dataset, as far as they differ from `spec.data.parameters`. Default:
                            none.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxTrainSamples:
                          description: 'Maximum number of training examples, before partitioning. Default: all.'
                          type: integer
                          minimum: 1
                          maximum: 9007199254740991
                        maxTestSamples:
                          description: 'Maximum number of held-out examples. Default: all.'
                          type: integer
                          minimum: 1
                          maximum: 9007199254740991
                    volumeClaimTemplates:
                      description: 'PersistentVolumeClaims created for each pod and kept when it restarts. Default: none.'
                      type: array
                      maxItems: 8
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-list-type: atomic
                      default: []
                    template:
                      description: 'PodTemplateSpec, merged strategically over the generated one; the container is called
                        `client`. Default: none.'
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    external:
                      description: 'Instead of replicas: clients that the job does not start, but that run elsewhere and register
                        themselves. They are called members. Default: none.'
                      type: object
                      properties:
                        minClients:
                          description: Number of clients of this group. Default 1, or the number of members.
                          type: integer
                          minimum: 1
                          maximum: 10000
                          default: 1
                        members:
                          description: Names of the clients, each with a token of its own. More can be added at the end, up
                            to minClients. Without names, all clients use one token. With `federation`, the list selects sites
                            of the federation; by default it is all sites that the federation has when the job is accepted.
                          type: array
                          maxItems: 1000
                          items:
                            type: string
                            pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                            minLength: 1
                            maxLength: 40
                          x-kubernetes-list-type: set
                          default: []
                        tokenSecretRef:
                          description: 'Secret with the token of these clients (key `token`), or with a key for each member.
                            Default: the Secret `JOB-UID-KEY-registration` of the job.'
                          type: object
                          properties:
                            name:
                              description: Name of the Secret.
                              type: string
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              minLength: 1
                              maxLength: 253
                          required:
                          - name
                        federation:
                          description: 'Name of a federation, whose sites approve the job and take part through its hub. The
                            job can have no other external group. Default: none.'
                          type: string
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                        project:
                          description: 'Name of a project of the federation, which its sites have approved once for many jobs.
                            The job runs on the project''s sample at all its sites, and can have no other group. Default:
                            none.'
                          type: string
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                      x-kubernetes-validations:
                      - rule: '!has(self.federation) || !has(self.tokenSecretRef)'
                        message: is not for a federation, whose sites need no tokens; remove it
                        reason: FieldValueForbidden
                        fieldPath: .tokenSecretRef
                      - rule: '!has(self.federation) || self.minClients == 1'
                        message: is not for a federation; to go on without some sites, set spec.minClients and spec.roundPolicy.minReports
                        reason: FieldValueForbidden
                        fieldPath: .minClients
                      - rule: '!has(self.project) || has(self.federation)'
                        message: needs the federation that has this project; set external.federation
                        reason: FieldValueInvalid
                        fieldPath: .project
                      - rule: has(self.federation) || has(oldSelf.federation) || oldSelf.members.size() == 0 || (self.members.join(',')
                          + ',').startsWith(oldSelf.members.join(',') + ',')
                        message: 'names can only be added at the end: the position is the client''s index'
                        reason: FieldValueInvalid
                        fieldPath: .members
                  required:
                  - name
                  x-kubernetes-validations:
                  - rule: has(self.external) || has(self.replicas)
                    message: a group needs replicas, unless it is external
                    reason: FieldValueRequired
                    fieldPath: .replicas
                  - rule: '!has(self.external) || !has(self.replicas)'
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    fieldPath: .replicas
                  - rule: '!has(self.external) || !has(self.maxReplicas)'
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    fieldPath: .maxReplicas
                  - rule: '!has(self.external) || !has(self.clientsPerPod)'
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    fieldPath: .clientsPerPod
                  - rule: '!has(self.external) || self.volumeClaimTemplates.size() == 0'
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    fieldPath: .volumeClaimTemplates
                  - rule: '!has(self.external) || !has(self.template)'
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    fieldPath: .template
                  - rule: '!has(self.external) || !has(self.image) || has(self.external.federation) && !has(self.external.project)'
                    message: is not allowed for external groups, except those of a federation without a project
                    reason: FieldValueForbidden
                    fieldPath: .image
                  - rule: '!has(self.external) || self.gpus == 0 || has(self.external.federation) && !has(self.external.project)'
                    message: is not allowed for external groups, except those of a federation without a project
                    reason: FieldValueForbidden
                    fieldPath: .gpus
                  - rule: '!has(self.external) || !has(self.resources) || has(self.external.federation) && !has(self.external.project)'
                    message: is not allowed for external groups, except those of a federation without a project
                    reason: FieldValueForbidden
                    fieldPath: .resources
                  - rule: '!has(self.external) || !has(self.image) || !(has(self.external.federation) && !has(self.external.project))
                      || self.image.size() <= 512 && self.image.matches(''^[A-Za-z0-9][-A-Za-z0-9._:/]*@sha256:[0-9a-f]{64}$'')'
                    message: must be NAME@sha256:DIGEST, since sites approve an image by its digest; `docker buildx imagetools
                      inspect NAME:TAG` shows it
                    reason: FieldValueInvalid
                    fieldPath: .image
                  - rule: has(self.external) || !has(self.replicas) || !has(self.maxReplicas) || self.replicas <= self.maxReplicas
                    message: is less than replicas
                    reason: FieldValueInvalid
                    fieldPath: .maxReplicas
                  - rule: '!has(self.args) || (has(self.trainer) && !self.trainer.contains('':''))'
                    message: is only for a script; set trainer to one, such as train.py, or remove it
                    reason: FieldValueForbidden
                    fieldPath: .args
                  - rule: '!has(self.torchrunProcesses) || (has(self.trainer) && !self.trainer.contains('':''))'
                    message: is only for a script; set trainer to one, such as train.py, or remove it
                    reason: FieldValueForbidden
                    fieldPath: .torchrunProcesses
                  - rule: '!has(self.nodes) || self.nodes == 1 || (has(self.trainer) && !self.trainer.contains('':''))'
                    message: is only for a script; set trainer to one, such as train.py, or remove it
                    reason: FieldValueForbidden
                    fieldPath: .nodes
                  - rule: '!has(self.clientsPerPod) || self.clientsPerPod == 1 || !(has(self.trainer) && !self.trainer.contains('':''))'
                    message: must be 1, since each client runs the script in a process of its own; remove it
                    reason: FieldValueInvalid
                    fieldPath: .clientsPerPod
                  - rule: '!has(self.training) || !has(self.training.localSteps) || !has(self.training.epochs)'
                    message: takes the place of epochs; remove one of them
                    reason: FieldValueInvalid
                    fieldPath: .training.localSteps
                  - rule: '!(has(self.external)) || !(has(self.stateless) && self.stateless)'
                    message: 'does not fit a stateless group, since each member has its data at its own site; remove stateless:
                      true'
                    reason: FieldValueForbidden
                    fieldPath: .external
                  - rule: '!((has(self.trainer) && !self.trainer.contains('':''))) || !(has(self.stateless) && self.stateless)'
                    message: 'does not fit a stateless group, since a script has one client in each process; remove stateless:
                      true'
                    reason: FieldValueForbidden
                    fieldPath: .trainer
                  - rule: '!(self.volumeClaimTemplates.size() > 0) || !(has(self.stateless) && self.stateless)'
                    message: 'does not fit a stateless group, since each pod has files of its own; remove stateless: true'
                    reason: FieldValueForbidden
                    fieldPath: .volumeClaimTemplates
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - name
              clientState:
                description: 'Volumes for the state of clients, such as an optimizer. After an edit, existing pods and PersistentVolumeClaims
                  stay as they are. Default: volumes as large as the aggregator''s, for a group with a `trainer` that is not
                  `stateless`, and with secure aggregation, `model.exclude`, `training.localBaseline` or a strategy with memory.'
                type: object
                properties:
                  persistent:
                    description: Give each client pod a PersistentVolumeClaim, which follows `aggregator.storage.retentionPolicy`.
                      False declares that the clients keep nothing, and the job fails if they do. Default true.
                    type: boolean
                    default: true
                  size:
                    description: Size of each volume. Allow three times the size of the state of all clients in the pod. Default
                      1Gi.
                    type: string
                    pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[kMGTPE]|[eE][-+]?[0-9]{1,2})?$
                    minLength: 1
                    maxLength: 32
                    default: 1Gi
                  storageClassName:
                    description: 'StorageClass of the volumes. Default: the StorageClass in `spec.aggregator.storage`.'
                    type: string
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    minLength: 1
                    maxLength: 253
              code:
                description: 'Files of your trainer, and the packages that it needs. Default: trainers are in the images.'
                type: object
                properties:
                  git:
                    description: 'The code in a Git repository. Default: the archive in configMap.'
                    type: object
                    properties:
                      url:
                        description: 'URL of the repository: `https://`, `http://`, `git://`, `ssh://` or `USER@HOST:PATH`.
                          With `fedjob run` also `file://`.'
                        type: string
                        minLength: 1
                        maxLength: 1024
                      commit:
                        description: Full hash of the commit.
                        type: string
                        minLength: 1
                        maxLength: 128
                      path:
                        description: 'Folder in the repository that has the code. Pods get only that folder, and work in it.
                          Default: the root.'
                        type: string
                        minLength: 1
                        maxLength: 512
                      secretName:
                        description: 'Secret for a private repository. For HTTPS it has the keys `password`, which may be
                          a token, and optionally `username` and `ca.crt`. For SSH it has `ssh-privatekey` and `known_hosts`.
                          Trainers never see it. Default: none.'
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        minLength: 1
                        maxLength: 253
                    required:
                    - url
                    - commit
                    x-kubernetes-validations:
                    - rule: self.url.matches(r'^(((https?|git)://|ssh://([A-Za-z0-9_][A-Za-z0-9._-]*@)?)([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:]+\])(:[0-9]+)?/[A-Za-z0-9._~%+=,@/-]*|[A-Za-z0-9_][A-Za-z0-9._-]*@[A-Za-z0-9][A-Za-z0-9._-]*:[A-Za-z0-9._~/][A-Za-z0-9._~%+=,@/-]*|file:///[^\x00-\x1f]+)$')
                      message: must be like https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH; a user and a password
                        for HTTPS belong in the Secret that secretName names
                      reason: FieldValueInvalid
                      fieldPath: .url
                    - rule: '!self.url.startsWith(''file://'')'
                      message: file:// is only for `fedjob run`; pods need the URL of a server
                      reason: FieldValueForbidden
                      fieldPath: .url
                    - rule: self.commit.matches('^([0-9a-f]{40}|[0-9a-f]{64})$')
                      message: must be the full hash of a commit, since a branch or tag can move; `git rev-parse HEAD` prints
                        it
                      reason: FieldValueInvalid
                      fieldPath: .commit
                    - rule: '!has(self.path) || !self.path.matches(r''^/|(^|/)[.][.](/|$)|[\x00-\x1f\\]'')'
                      message: must be a relative path with slashes, and without a part ..
                      reason: FieldValueInvalid
                      fieldPath: .path
                  requirements:
                    description: 'A file of the code that lists packages, such as `requirements.txt`, `pyproject.toml` or,
                      with extras, `pyproject.toml[train]`. Pods add them to their image, in the versions of `status.code.lock`.
                      Default: none.'
                    type: string
                    minLength: 1
                    maxLength: 512
                  include:
                    description: 'Further files for the sites of a federation, as glob patterns or folders, such as `config/*.yaml`.
                      Sites get only the trainer, the modules that it imports and the requirements otherwise. A file that
                      looks like a secret needs its exact path. Default: none.'
                    type: array
                    maxItems: 100
                    items:
                      type: string
                      minLength: 1
                      maxLength: 512
                    x-kubernetes-list-type: atomic
                  configMap:
                    description: 'ConfigMap with the files as an archive, under the key `code.tar.gz`; set by `fedjob submit`.
                      Default: none.'
                    type: string
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    minLength: 1
                    maxLength: 253
                  digest:
                    description: SHA-256 of the archive, as `sha256:HEX`. An archive with another digest is refused. Required
                      with configMap.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  groups:
                    description: 'Groups whose pods get the code. The evaluator and the model servers get the code if the
                      job''s first group does; external clients get it only in a federation, and an archive only if their
                      group is listed. Default: all groups that run a trainer or an algorithm of yours. Aggregators get the
                      code if the strategy is a `module:Class`.'
                    type: array
                    maxItems: 64
                    items:
                      type: string
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      minLength: 1
                      maxLength: 40
                    x-kubernetes-list-type: atomic
                    default: []
                  torch:
                    description: Use the Helm chart's container image with PyTorch for pods that get the archive and name
                      no image. Pods with code from Git always get that image, unless they name another. Default false.
                    type: boolean
                    default: false
                  fallback:
                    description: Use the code only if the image does not have the trainer, and never for the strategy. Default
                      false.
                    type: boolean
                    default: false
                x-kubernetes-validations:
                - rule: has(self.git) || has(self.requirements) || has(self.configMap)
                  message: needs git, requirements or configMap
                  reason: FieldValueInvalid
                - rule: '!has(self.git) || !has(self.configMap)'
                  message: cannot be combined with configMap; remove one of them
                  reason: FieldValueForbidden
                  fieldPath: .git
                - rule: has(self.configMap) == has(self.digest)
                  message: belongs with configMap; set both or neither
                  reason: FieldValueInvalid
                  fieldPath: .digest
                - rule: '!self.fallback || !(has(self.git) || has(self.requirements))'
                  message: is only for an archive without requirements; remove it
                  reason: FieldValueForbidden
                  fieldPath: .fallback
                - rule: '!has(self.requirements) || !self.requirements.matches(r''^/|(^|/)[.][.](/|$)|[\x00-\x1f\\]'')'
                  message: must be a relative path with slashes, and without a part ..
                  reason: FieldValueInvalid
                  fieldPath: .requirements
              inputs:
                description: 'Files and folders that your code reads, as paths or patterns from the manifest''s folder. In
                  a local job, each process works in a copy of that folder, which has only these, the Python files and its
                  data. On a cluster it has no effect and sends nothing: a pod finds such files in its code, in its image
                  or on a volume. Default: none.'
                type: array
                maxItems: 64
                items:
                  type: string
                  minLength: 1
                  maxLength: 1024
                x-kubernetes-list-type: atomic
              objectStore:
                description: 'Credentials for object stores. Default: the pod''s credentials, such as its workload identity.'
                type: object
                properties:
                  secretRef:
                    description: Secret whose keys become environment variables of clients, evaluator and servers, such as
                      AWS_ACCESS_KEY_ID.
                    type: object
                    properties:
                      name:
                        description: Name of the Secret.
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        minLength: 1
                        maxLength: 253
                    required:
                    - name
                required:
                - secretRef
              results:
                description: 'Destination of the model, its card and the report, which are written before the job is Complete.
                  Default: they stay on the aggregator''s volume.'
                type: object
                properties:
                  url:
                    description: A folder in an object store (s3://, gs://, az://). The job writes to its own subfolder, NAME-UID.
                      Required without claimName.
                    type: string
                    minLength: 1
                    maxLength: 1024
                  secretName:
                    description: 'With url: Secret whose keys, such as AWS_ACCESS_KEY_ID, become environment variables of
                      the pod that writes. Default: that pod''s workload identity.'
                    type: string
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    minLength: 1
                    maxLength: 253
                  claimName:
                    description: An existing PersistentVolumeClaim in the same namespace. Required without url.
                    type: string
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    minLength: 1
                    maxLength: 253
                  path:
                    description: 'With claimName: a folder on the volume. The job writes to its own subfolder, NAME-UID. Default:
                      the root.'
                    type: string
                    minLength: 1
                    maxLength: 1024
                  template:
                    description: 'PodTemplateSpec, merged strategically over the pod that writes; the container is called
                      `results`. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: '[has(self.url), has(self.claimName)].exists_one(given, given)'
                  message: needs exactly one of url and claimName
                  reason: FieldValueInvalid
                - rule: '!has(self.url) || self.url.matches(''^(s3|gs|az)://'')'
                  message: must start with s3://, gs:// or az://
                  reason: FieldValueInvalid
                  fieldPath: .url
                - rule: '!has(self.secretName) || has(self.url)'
                  message: is only for url
                  reason: FieldValueForbidden
                  fieldPath: .secretName
                - rule: '!has(self.path) || has(self.claimName)'
                  message: is only for claimName; a url includes its folder
                  reason: FieldValueForbidden
                  fieldPath: .path
                - rule: '!has(self.path) || !self.path.matches(''(^|/)[.][.](/|$)'')'
                  message: must not have a part ..
                  reason: FieldValueInvalid
                  fieldPath: .path
              privacy:
                description: 'Secure aggregation and differential privacy. Default: none.'
                type: object
                properties:
                  tls:
                    description: 'Has no effect, since pods always use TLS. Default: unset.'
                    type: boolean
                  secureAggregation:
                    description: 'Secure aggregation of updates, metrics and statistics. Default: the aggregator sees each
                      update.'
                    type: object
                    properties:
                      minParties:
                        description: Minimum number of parties with examples in a sum. A party is a pod or an external client;
                          a pod with many clients (`clientsPerPod`) counts once. Default 3.
                        type: integer
                        minimum: 3
                        maximum: 100
                        default: 3
                    nullable: true
                  differential:
                    description: 'Differential privacy. Default: none.'
                    type: object
                    properties:
                      unit:
                        description: 'The unit to protect: Record (each training example; its site adds the noise) or Client
                          (all data of a client; the aggregator adds the noise).'
                        type: string
                        enum:
                        - Record
                        - Client
                      clipNorm:
                        description: Largest norm of an example's gradient, or of a client's update. Default 1.
                        type: number
                        minimum: 1.0e-06
                        maximum: 10000.0
                        default: 1.0
                      noiseMultiplier:
                        description: Standard deviation of the noise, as a multiple of clipNorm. `fedjob check` prints the
                          value that is needed to stay within maxEpsilon.
                        type: number
                        minimum: 0.1
                        maximum: 1000.0
                      delta:
                        description: Probability with which epsilon may be exceeded; choose it well below 1/n, where n is
                          the number of protected records or clients. Default 0.00001.
                        type: number
                        minimum: 1.0e-30
                        maximum: 0.1
                        default: 1.0e-05
                      maxEpsilon:
                        description: The privacy budget. The job completes early if another round could take epsilon above
                          this value.
                        type: number
                        maximum: 1000000.0
                        minimum: 0
                        exclusiveMinimum: true
                    required:
                    - unit
                    - noiseMultiplier
                    - maxEpsilon
                    nullable: true
                  columns:
                    description: 'For the dataset `table` with secureAggregation or differential: the model''s input columns.
                      They must be listed here, because the sites do not disclose their columns. Default: none.'
                    type: array
                    minItems: 1
                    maxItems: 2000
                    items:
                      description: An input column of a table.
                      type: object
                      properties:
                        name:
                          description: Name of the column in the data files.
                          minLength: 1
                          maxLength: 253
                          x-kubernetes-int-or-string: true
                          anyOf:
                          - type: integer
                          - type: string
                        categories:
                          description: 'The values of a categorical column. For kubectl, put decimals, yes and no in quotes.
                            Default: the column is numeric.'
                          type: array
                          minItems: 1
                          maxItems: 1000
                          items:
                            minLength: 1
                            maxLength: 253
                            x-kubernetes-int-or-string: true
                            anyOf:
                            - type: integer
                            - type: string
                          x-kubernetes-list-type: atomic
                        mean:
                          description: A typical value of the column, from public knowledge. It is subtracted from each value,
                            and replaces missing values. Required for numeric columns with differential privacy.
                          type: number
                        scale:
                          description: A typical deviation from the mean, by which the numbers are divided. Required together
                            with mean.
                          type: number
                          maximum: 1000000000000000.0
                          minimum: 0
                          exclusiveMinimum: true
                      required:
                      - name
                    x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - rule: '!has(self.columns) || has(self.secureAggregation) || has(self.differential)'
                  message: are only for secureAggregation or differential
                  reason: FieldValueForbidden
                  fieldPath: .columns
              aggregator:
                description: 'The program that stores the model. Default: one, with 1Gi of storage.'
                type: object
                properties:
                  replicas:
                    description: 'Number of aggregators: one leads, the others are standbys. Default 1.'
                    type: integer
                    minimum: 1
                    maximum: 7
                    default: 1
                  replication:
                    description: 'Replication of checkpoints to the standbys. Default: a majority of the aggregators must
                      hold each checkpoint.'
                    type: object
                    properties:
                      ack:
                        description: 'Aggregators that must hold a checkpoint to commit it: Majority, or None (only the leader).
                          Default Majority.'
                        type: string
                        enum:
                        - Majority
                        - None
                        default: Majority
                    default:
                      ack: Majority
                  storage:
                    description: 'The volume of the checkpoints. Default: 1Gi, kept when the job is deleted.'
                    type: object
                    properties:
                      size:
                        description: Size of the volume of each aggregator. Default 1Gi.
                        type: string
                        pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[kMGTPE]|[eE][-+]?[0-9]{1,2})?$
                        minLength: 1
                        maxLength: 32
                        default: 1Gi
                      storageClassName:
                        description: 'StorageClass of the volume. Default: the cluster''s default StorageClass.'
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        minLength: 1
                        maxLength: 253
                      claimName:
                        description: 'An existing PersistentVolumeClaim, instead of a new one. Default: none.'
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        minLength: 1
                        maxLength: 253
                      continueFrom:
                        description: 'The kept PersistentVolumeClaim of a deleted job with the same spec; this job continues
                          after its last round. If that job had standbys, name any one of its claims. Default: none.'
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        minLength: 1
                        maxLength: 253
                      readOnly:
                        description: 'With continueFrom: do not train, only serve the rounds and models on the volume. Default
                          false.'
                        type: boolean
                      keepEveryRounds:
                        description: 'Also keep the model of every n-th round: with 10, those of rounds 10, 20 and so on,
                          up to 1,000 models. The volume needs room for them. Default: only the two newest models and the
                          best one.'
                        type: integer
                        minimum: 1
                        maximum: 1000000
                      retentionPolicy:
                        description: 'Retention of the volume. Default: Retain.'
                        type: object
                        properties:
                          whenDeleted:
                            description: Retain or Delete the volumes of aggregators and clients when the job is deleted;
                              before round 1 they are always deleted. Default Retain.
                            type: string
                            enum:
                            - Retain
                            - Delete
                            default: Retain
                        default:
                          whenDeleted: Retain
                    x-kubernetes-validations:
                    - rule: self.size.matches('^[0-9.]*[1-9]')
                      message: is not a valid size
                      reason: FieldValueInvalid
                      fieldPath: .size
                    - rule: '!has(self.readOnly) || !self.readOnly || has(self.continueFrom)'
                      message: needs continueFrom
                      reason: FieldValueInvalid
                      fieldPath: .readOnly
                    - rule: '!has(self.continueFrom) || !has(self.claimName)'
                      message: cannot be combined with claimName; remove that
                      reason: FieldValueForbidden
                      fieldPath: .continueFrom
                    - rule: '!has(self.claimName) || !has(self.storageClassName)'
                      message: is only for new volumes, but claimName selects an existing one
                      reason: FieldValueForbidden
                      fieldPath: .storageClassName
                    default:
                      size: 1Gi
                      retentionPolicy:
                        whenDeleted: Retain
                  template:
                    description: 'PodTemplateSpec, merged strategically over the generated one; the container is called `aggregator`.
                      Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: '!has(self.storage.claimName) || self.replicas == 1'
                  message: is one volume, but each aggregator needs its own; remove it
                  reason: FieldValueForbidden
                  fieldPath: .storage.claimName
                default:
                  replicas: 1
                  replication:
                    ack: Majority
                  storage:
                    retentionPolicy:
                      whenDeleted: Retain
                    size: 1Gi
              evaluation:
                description: 'Evaluation of models. Default: by an evaluator after every round.'
                type: object
                properties:
                  periodRounds:
                    description: Interval of evaluations in rounds; the last round is always evaluated. Default 1.
                    type: integer
                    minimum: 1
                    maximum: 1000000
                    default: 1
                  initialModel:
                    description: 'Also evaluate round 0, the initial model. It never counts as the best, and `stop` ignores
                      it. Default false; with `rounds: 0` it is always evaluated.'
                    type: boolean
                  modes:
                    description: 'Evaluator (a client program with held-out data that does not train), Clients (each on its
                      own held-out data; the result is the mean weighted by examples), or both: then the clients'' metrics
                      have names like `clients/accuracy`. An empty list disables evaluation. Default Evaluator; if only the
                      clients have tables, or the first group has several nodes, they evaluate instead.'
                    type: array
                    maxItems: 2
                    items:
                      description: Programs that evaluate committed models.
                      type: string
                      enum:
                      - Evaluator
                      - Clients
                    x-kubernetes-list-type: atomic
                    default:
                    - Evaluator
                  deadlineSeconds:
                    description: Time limit of an evaluation in seconds. After that, training continues unless the `objective`
                      needs the result. With clientPods PerRound, clients evaluate in turns, and the time starts again with
                      each turn. Default 600.
                    type: integer
                    minimum: 1
                    maximum: 31536000
                    default: 600
                  data:
                    description: 'Data of the evaluator. Default: the held-out part of `spec.data`.'
                    type: object
                    properties:
                      name:
                        description: 'Name of another dataset. Default: the dataset of `spec.data`.'
                        type: string
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        minLength: 1
                        maxLength: 63
                      path:
                        description: 'File or folder of the data in the client''s file system, or its URL: `s3://`, `gs://`
                          or `az://`. Default: depends on the dataset.'
                        type: string
                        minLength: 1
                        maxLength: 4096
                      claimName:
                        description: 'An existing PersistentVolumeClaim with the data, which pods mount read-only at `/fedjob-data`.
                          `path` and `parameters.testPath` are then relative to it. Only for pods on a cluster. Default: none.'
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        minLength: 1
                        maxLength: 253
                      partition:
                        description: 'Partition of the data among the clients. Required if several clients read the same data.
                          Default: each client trains on all its data.'
                        type: object
                        properties:
                          scheme:
                            description: IID, Dirichlet (label proportions differ), Shards (sorted by label, cut and dealt),
                              ByLabel (whole classes for each client), QuantitySkew (sizes differ) or ByUser (whole users,
                              named by `parameters.user`).
                            type: string
                            enum:
                            - IID
                            - Dirichlet
                            - Shards
                            - ByLabel
                            - QuantitySkew
                            - ByUser
                          alpha:
                            description: 'Concentration of the Dirichlet distribution, more than 0: smaller values make clients
                              differ more. Required for Dirichlet and QuantitySkew.'
                            type: number
                            maximum: 1000000
                            minimum: 0
                            exclusiveMinimum: true
                          shardsPerClient:
                            description: Number of shards for each client, with the scheme Shards. Default 2.
                            type: integer
                            minimum: 1
                            maximum: 10000
                        required:
                        - scheme
                        x-kubernetes-validations:
                        - rule: '!(self.scheme in [''Dirichlet'', ''QuantitySkew'']) || has(self.alpha)'
                          message: is required for the schemes Dirichlet and QuantitySkew
                          reason: FieldValueRequired
                          fieldPath: .alpha
                        - rule: '!has(self.alpha) || self.scheme in [''Dirichlet'', ''QuantitySkew'']'
                          message: is only for Dirichlet and QuantitySkew
                          reason: FieldValueForbidden
                          fieldPath: .alpha
                        - rule: '!has(self.shardsPerClient) || self.scheme == ''Shards'''
                          message: is only for Shards
                          reason: FieldValueForbidden
                          fieldPath: .shardsPerClient
                      parameters:
                        description: 'Parameters of the dataset, as far as they differ from `spec.data.parameters`. Default:
                          none.'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxTrainSamples:
                        description: 'Maximum number of training examples, before partitioning. Default: all.'
                        type: integer
                        minimum: 1
                        maximum: 9007199254740991
                      maxTestSamples:
                        description: 'Maximum number of held-out examples. Default: all.'
                        type: integer
                        minimum: 1
                        maximum: 9007199254740991
                  gpus:
                    description: GPUs of the evaluator. Default 0.
                    type: integer
                    minimum: 0
                    maximum: 64
                    default: 0
                  resources:
                    description: 'CPU, memory and disk space that the evaluator requests. Default: those of the cluster, which
                      follow `gpus`.'
                    type: object
                    properties:
                      cpu:
                        description: 'Processor cores, such as 4 or 500m. Default: that of the cluster or site.'
                        pattern: ^([0-9]{1,4}(\.[0-9]{1,3})?|[0-9]{1,7}m)$
                        minimum: 1
                        maximum: 9999
                        maxLength: 8
                        x-kubernetes-int-or-string: true
                        anyOf:
                        - type: integer
                        - type: string
                      memory:
                        description: 'Main memory, such as 16Gi. It includes /dev/shm. Default: that of the cluster or site.'
                        type: string
                        pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                        maxLength: 15
                      ephemeralStorage:
                        description: 'Disk space of the node, such as 50Gi. /tmp and the home folder may grow to at least
                          this size. Default: none is reserved.'
                        type: string
                        pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                        maxLength: 15
                  template:
                    description: 'PodTemplateSpec, merged strategically over the generated one. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: '!has(self.data) || !has(self.data.partition)'
                  message: the evaluator's data cannot be partitioned
                  reason: FieldValueForbidden
                  fieldPath: .data.partition
                - rule: self.modes.all(mode, self.modes.exists_one(other, other == mode))
                  message: has a mode more than once
                  reason: FieldValueInvalid
                  fieldPath: .modes
                default:
                  periodRounds: 1
                  modes:
                  - Evaluator
                  deadlineSeconds: 600
                  gpus: 0
              objective:
                description: 'The metric to optimize. It determines the best model, which is the job''s result, and from which
                  training restarts once if it diverges. Default: the result is the newest model, and the one with the lowest
                  loss is kept too.'
                type: object
                properties:
                  metric:
                    description: Name of a metric of the evaluation, such as accuracy or loss.
                    type: string
                    minLength: 1
                    maxLength: 64
                  mode:
                    description: Max if higher values are better, Min if lower ones are.
                    type: string
                    enum:
                    - Max
                    - Min
                required:
                - metric
                - mode
              stop:
                description: 'Conditions to stop before the last round; require an objective. Default: none.'
                type: object
                properties:
                  target:
                    description: 'Stop when the objective''s metric reaches this value; with `model.exclude`, not before every
                      client has trained. Default: never.'
                    type: number
                  patienceRounds:
                    description: 'Stop when the metric has not improved for this many rounds. Default: never.'
                    type: integer
                    minimum: 1
                    maximum: 1000000
                  minDelta:
                    description: Minimum change of the metric that counts as an improvement. Default 0.
                    type: number
                    minimum: 0
                    default: 0.0
              suspend:
                description: Delete all pods until this is false again. A round that is not committed is repeated with the
                  same participants; checkpoints stay on the aggregator's volume. Default false.
                type: boolean
                default: false
              activeDeadlineSeconds:
                description: 'Time limit of the job, in seconds after the first round was opened and without the time that
                  it is suspended; then it fails. A limit that is set here also ends a job that is not accepted for this long.
                  Default: `jobs.activeDeadlineSeconds` of the Helm chart, which sets no limit unless an administrator changes
                  it.'
                type: integer
                minimum: 1
                maximum: 31536000
              ttlSecondsAfterFinished:
                description: 'Delete the job this many seconds after it has finished. Default: `jobs.ttlSecondsAfterFinished`
                  of the Helm chart, which keeps jobs unless an administrator changes it.'
                type: integer
                minimum: 0
                maximum: 31536000
              commonMetadata:
                description: 'Labels and annotations of every object of the job, in addition to `jobs.commonMetadata` of the
                  Helm chart. An edit affects the objects that are created afterwards. Default: none.'
                type: object
                properties:
                  labels:
                    description: 'Labels, such as a cost centre. Default: none.'
                    type: object
                    maxProperties: 64
                    additionalProperties:
                      type: string
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      maxLength: 63
                    default: {}
                  annotations:
                    description: 'Annotations. Default: none.'
                    type: object
                    maxProperties: 64
                    additionalProperties:
                      type: string
                      maxLength: 1024
                    default: {}
              managedBy:
                description: 'Controller of the job, as in a batch Job: the operator ignores jobs of other controllers, such
                  as kueue.x-k8s.io/multikueue. Default: fedjob.dev/operator.'
                type: string
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?/[-A-Za-z0-9._/]+$
                maxLength: 63
              serve:
                description: 'Model servers, which start once the job is complete. Default: none.'
                type: object
                properties:
                  replicas:
                    description: Number of model servers, which answer `/predict`. Default 0.
                    type: integer
                    minimum: 0
                    maximum: 100
                    default: 0
                default:
                  replicas: 0
            required:
            - rounds
            - model
            - clientGroups
            x-kubernetes-validations:
            - rule: oldSelf.hasValue() || !has(self.privacy) || !has(self.privacy.secureAggregation) || has(self.strategy.weighting)
                || self.privacy.?differential.?unit.orValue('') == 'Client' || self.strategy.name in ['Boosting', 'Krum',
                'Median', 'MultiKrum', 'Newton', 'Study', 'TrimmedMean'] || !(self.strategy.name in ['Boosting', 'FedAdagrad',
                'FedAdam', 'FedAvg', 'FedAvgM', 'FedNova', 'FedProx', 'FedYogi', 'Krum', 'Median', 'MultiKrum', 'Newton',
                'Scaffold', 'Study', 'TrimmedMean']) && !self.strategy.?traits.?trains.orValue(true) || self.model.name in
                ['trees'] && self.clientGroups.exists(g, !has(g.trainer))
              optionalOldSelf: true
              message: under secure aggregation, unequal weights can show one party's update; state Uniform, or Examples to
                accept that
              reason: FieldValueRequired
              fieldPath: .strategy.weighting
            - rule: self.serve.replicas == 0 || self.clientGroups.size() == 0 || !(has(self.clientGroups[0].trainer) && !self.clientGroups[0].trainer.contains(':'))
              message: must be 0, since a script cannot predict; get the model with `fedjob model pull`
              reason: FieldValueInvalid
              fieldPath: .serve.replicas
            - rule: 'oldSelf.hasValue() || !has(self.strategy.maxWeightRatio) || self.strategy.?weighting.orValue(self.?privacy.?differential.?unit.orValue('''')
                == ''Client'' ? ''Uniform'' : ''Examples'') != ''Examples'' || self.clientPods != ''PerRound'' && !self.clientGroups.exists(g,
                (has(g.trainer) && !g.trainer.contains('':'')))'
              optionalOldSelf: true
              message: needs the numbers of examples before a round, which scripts and clientPods PerRound do not tell; use
                spec.strategy.maxExamples
              reason: FieldValueForbidden
              fieldPath: .strategy.maxWeightRatio
            - rule: self.clientGroups.size() == 0 || self.clientGroups[0].?nodes.orValue(1) == 1 || self.evaluation.modes.size()
                < 2 && !(has(self.evaluation.data) && 'Evaluator' in self.evaluation.modes)
              message: has Evaluator, which is one pod, but would run the first group's script of several nodes; set it to
                [Clients]
              reason: FieldValueInvalid
              fieldPath: .evaluation.modes
            - rule: oldSelf.hasValue() || self.model.exclude.size() == 0 || self.evaluation.modes.size() < 2 && !(has(self.evaluation.data)
                && 'Evaluator' in self.evaluation.modes)
              optionalOldSelf: true
              message: the evaluator lacks the personal layers of model.exclude; set it to [Clients]
              reason: FieldValueInvalid
              fieldPath: .evaluation.modes
            - rule: oldSelf.hasValue() && oldSelf.value().serve.replicas > 0 || self.model.exclude.size() == 0 || self.serve.replicas
                == 0
              optionalOldSelf: true
              message: must be 0, since servers lack the personal layers of model.exclude; use `fedjob model pull --client`
              reason: FieldValueInvalid
              fieldPath: .serve.replicas
            - rule: self.rounds > 0 || self.evaluation.modes.size() > 0
              message: is 0, which only evaluates the initial model, but spec.evaluation.modes is empty; raise it
              reason: FieldValueInvalid
              fieldPath: .rounds
            - rule: self.rounds > 0 || self.model.exclude.size() == 0
              message: is 0, which only evaluates the initial model, but the personal layers of model.exclude exist only after
                a training; raise it
              reason: FieldValueInvalid
              fieldPath: .rounds
            - rule: '!self.evaluation.?initialModel.orValue(false) || self.evaluation.modes.size() > 0'
              message: evaluates the initial model, but spec.evaluation.modes is empty; remove it
              reason: FieldValueInvalid
              fieldPath: .evaluation.initialModel
            - rule: '!self.evaluation.?initialModel.orValue(false) || self.model.exclude.size() == 0'
              message: evaluates the initial model, but the personal layers of model.exclude exist only after a training;
                remove it
              reason: FieldValueInvalid
              fieldPath: .evaluation.initialModel
            - rule: '!has(self.aggregator.storage.keepEveryRounds) || self.rounds / self.aggregator.storage.keepEveryRounds
                <= 1000'
              message: would keep more than 1,000 models of spec.rounds; raise it
              reason: FieldValueInvalid
              fieldPath: .aggregator.storage.keepEveryRounds
            - rule: oldSelf.hasValue() && has(oldSelf.value().objective) && has(self.objective) && oldSelf.value().objective
                == self.objective || !has(self.objective) || self.objective.mode == 'Max' || !self.objective.metric.matches('^(clients/)?((eval|val|valid|validation|test)[_/])?(accuracy|acc|auc|r2|f1|concordance|sensitivity|specificity|precision|recall|dice)$')
              optionalOldSelf: true
              message: selects the worst model by this metric; set spec.objective.mode to Max
              reason: FieldValueInvalid
              fieldPath: .objective.mode
            - rule: oldSelf.hasValue() && has(oldSelf.value().objective) && has(self.objective) && oldSelf.value().objective
                == self.objective || !has(self.objective) || self.objective.mode == 'Min' || !self.objective.metric.matches('^(clients/)?((eval|val|valid|validation|test)[_/])?(loss|mae|mse|rmse|perplexity)$')
              optionalOldSelf: true
              message: selects the worst model by this metric; set spec.objective.mode to Min
              reason: FieldValueInvalid
              fieldPath: .objective.mode
            - rule: self.clientGroups.size() == 1 || !self.clientGroups.exists(g, has(g.external) && has(g.external.project))
              message: a project covers only the rows of its sites; remove the other groups
              reason: FieldValueInvalid
              fieldPath: .clientGroups
            - rule: '!self.clientGroups.exists(g, has(g.external) && has(g.external.federation)) || self.clientGroups.exists_one(g,
                has(g.external))'
              message: the group of a federation must be the only external one
              reason: FieldValueInvalid
              fieldPath: .clientGroups
            - rule: '!has(self.privacy) || !has(self.privacy.secureAggregation) || self.clientPods != ''PerRound'''
              message: must be PerJob with secure aggregation
              reason: FieldValueInvalid
              fieldPath: .clientPods
            - rule: '!has(self.privacy) || !has(self.privacy.differential) || self.privacy.differential.unit != ''Client''
                || self.strategy.?weighting.orValue(''Uniform'') == ''Uniform'''
              message: must be Uniform with differential privacy for clients
              reason: FieldValueInvalid
              fieldPath: .strategy.weighting
            - rule: '!(self.strategy.name in [''Krum'', ''MultiKrum'']) || !has(self.strategy.parameters.byzantine) || !(self.clientGroups.all(g,
                has(g.external) ? (!has(g.external.federation) || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients, g.external.members.size()].max() :
                (has(g.replicas) ? g.replicas : 0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound)
                == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n + 99) / 100)) : n].all(w, w >= 2 * self.strategy.parameters.byzantine + 3))'
              message: 'is too high: clientsPerRound must be at least 2 * byzantine + 3'
              reason: FieldValueInvalid
              fieldPath: .strategy.parameters.byzantine
            - rule: '!(self.strategy.name in [''Krum'', ''MultiKrum'']) || !has(self.strategy.parameters.byzantine) || !(self.clientGroups.all(g,
                has(g.external) ? (!has(g.external.federation) || g.external.members.size() > 0) : has(g.replicas))) || !has(self.roundPolicy.minReports)
                || self.roundPolicy.minReports >= 2 * self.strategy.parameters.byzantine + 3'
              message: 'is too high: minReports must be at least 2 * byzantine + 3'
              reason: FieldValueInvalid
              fieldPath: .strategy.parameters.byzantine
            - rule: '!(self.strategy.name in [''Krum'', ''MultiKrum'']) || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound) && !(type(self.roundPolicy.clientsPerRound)
                == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$''))) || [self.clientGroups.map(g,
                has(g.external) ? [g.external.minClients, g.external.members.size()].max() : (has(g.replicas) ? g.replicas
                : 0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound) == int
                ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n + 99) / 100)) : n].all(w, w <= 1000))'
              message: is more than the limit of Krum and MultiKrum (1000)
              reason: FieldValueInvalid
              fieldPath: .roundPolicy.clientsPerRound
            - rule: has(self.data) || self.clientGroups.all(g, has(g.trainer) || (has(g.data) && has(g.data.name)))
              message: without spec.data, each group needs data.name or its own trainer
              reason: FieldValueRequired
              fieldPath: .clientGroups
            - rule: '!has(self.roundPolicy.clientsPerRound) || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound) && !(type(self.roundPolicy.clientsPerRound)
                == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$''))) || [self.clientGroups.map(g,
                has(g.external) ? [g.external.minClients, g.external.members.size()].max() : (has(g.replicas) ? g.replicas
                : 0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound) == int
                ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n + 99) / 100)) : n].all(w, w <= n))'
              message: is more than the number of clients
              reason: FieldValueInvalid
              fieldPath: .roundPolicy.clientsPerRound
            - rule: 'self.roundPolicy.overSelect == 0 || !(type(self.roundPolicy.overSelect) == int || self.roundPolicy.overSelect.matches(''^([1-9][0-9]?|100)%$''))
                || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation) || g.external.members.size()
                > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound) && !(type(self.roundPolicy.clientsPerRound)
                == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$''))) || [self.clientGroups.map(g,
                has(g.external) ? [g.external.minClients, g.external.members.size()].max() : (has(g.replicas) ? g.replicas
                : 0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound) == int
                ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n + 99) / 100)) : n].all(w, w > n || w + (type(self.roundPolicy.overSelect) == int ? int(self.roundPolicy.overSelect)
                : (int(self.roundPolicy.overSelect.substring(0, self.roundPolicy.overSelect.size() - 1)) * w == 0 ? 1 : (int(self.roundPolicy.overSelect.substring(0,
                self.roundPolicy.overSelect.size() - 1)) * w + 99) / 100)) <= n))'
              message: clientsPerRound and overSelect together are more than the number of clients
              reason: FieldValueInvalid
              fieldPath: .roundPolicy.overSelect
            - rule: '!has(self.roundPolicy.minReports) || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound) && !(type(self.roundPolicy.clientsPerRound)
                == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$''))) || [self.clientGroups.map(g,
                has(g.external) ? [g.external.minClients, g.external.members.size()].max() : (has(g.replicas) ? g.replicas
                : 0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound) == int
                ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n + 99) / 100)) : n].all(w, self.roundPolicy.minReports <= w))'
              message: is more than clientsPerRound
              reason: FieldValueInvalid
              fieldPath: .roundPolicy.minReports
            - rule: 'self.roundPolicy.?onSilence.orValue('''') != ''LeaveOut'' || (!self.clientGroups.exists(g, has(g.external)
                && has(g.external.project)) && (!(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound) && !(type(self.roundPolicy.clientsPerRound)
                == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$''))) || [self.clientGroups.map(g,
                has(g.external) ? [g.external.minClients, g.external.members.size()].max() : has(g.maxReplicas) && (!has(g.replicas)
                || g.maxReplicas > g.replicas) ? g.maxReplicas : has(g.replicas) ? g.replicas : 0).sum()].all(n, [has(self.roundPolicy.clientsPerRound)
                ? (type(self.roundPolicy.clientsPerRound) == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) : n].all(w, self.roundPolicy.?minReports.orValue(w)
                < n && (has(self.minClients) ? self.minClients < n : w < n || !self.clientGroups.exists(g, has(g.external)
                && has(g.external.federation)))))))'
              message: is LeaveOut, but the job needs all its clients; set roundPolicy.minReports and minClients to fewer,
                which a project does not allow
              reason: FieldValueInvalid
              fieldPath: .roundPolicy.onSilence
            - rule: '!has(self.minClients) || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation) ||
                g.external.members.size() > 0) : has(g.replicas))) || self.minClients <= self.clientGroups.map(g, has(g.external)
                ? [g.external.minClients, g.external.members.size()].max() : (has(g.replicas) ? g.replicas : 0)).sum()'
              message: is more than the number of clients
              reason: FieldValueInvalid
              fieldPath: .minClients
            - rule: self.clientGroups.exists(g, has(g.external) || !has(g.replicas) || g.replicas > 0)
              message: 'have no clients: all groups have 0 replicas'
              reason: FieldValueInvalid
              fieldPath: .clientGroups
            - rule: 'self.clientGroups.map(g, has(g.external) ? [g.external.minClients, g.external.members.size()].max() :
                has(g.maxReplicas) && (!has(g.replicas) || g.maxReplicas > g.replicas) ? g.maxReplicas : has(g.replicas) ?
                g.replicas : 0).sum() <= 10000 || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas)))'
              message: have too many clients in total; the limit is 10000
              reason: FieldValueInvalid
              fieldPath: .clientGroups
            - rule: '!has(self.objective) || self.evaluation.modes.size() > 0'
              message: needs evaluation, but spec.evaluation.modes is empty
              reason: FieldValueInvalid
              fieldPath: .objective
            - rule: has(self.objective) || !has(self.stop) || !has(self.stop.target)
              message: needs spec.objective, which selects the metric
              reason: FieldValueInvalid
              fieldPath: .stop.target
            - rule: has(self.objective) || !has(self.stop) || !has(self.stop.patienceRounds)
              message: needs spec.objective, which selects the metric
              reason: FieldValueInvalid
              fieldPath: .stop.patienceRounds
            - rule: '!(self.model.exclude.size() > 0) || !(self.clientGroups.exists(g, has(g.stateless) && g.stateless))'
              message: 'does not fit a stateless group, since each client keeps layers of its own; remove stateless: true'
              reason: FieldValueForbidden
              fieldPath: .model.exclude
            - rule: '!(has(self.training.localBaseline) && self.training.localBaseline) || !(self.clientGroups.exists(g, has(g.stateless)
                && g.stateless))'
              message: 'does not fit a stateless group, since each client keeps a model of its own; remove stateless: true'
              reason: FieldValueForbidden
              fieldPath: .training.localBaseline
            - rule: '!(self.clientPods == ''PerRound'') || !(self.clientGroups.exists(g, has(g.stateless) && g.stateless))'
              message: 'does not fit a stateless group, since only the workers of selected clients exist with PerRound; remove
                stateless: true'
              reason: FieldValueForbidden
              fieldPath: .clientPods
            - rule: '!(has(self.privacy) && has(self.privacy.secureAggregation)) || !(self.clientGroups.exists(g, has(g.stateless)
                && g.stateless))'
              message: 'does not fit a stateless group, since each pod is a party with fixed clients; remove stateless: true'
              reason: FieldValueForbidden
              fieldPath: .privacy.secureAggregation
            - rule: '!(has(self.privacy) && has(self.privacy.differential) && self.privacy.differential.unit == ''Record'')
                || !(self.clientGroups.exists(g, has(g.stateless) && g.stateless))'
              message: 'does not fit a stateless group, since each client keeps a ledger of its budget with Record; remove
                stateless: true'
              reason: FieldValueForbidden
              fieldPath: .privacy.differential.unit
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.image)
                && ((s.strategy.name in [''Boosting'', ''Newton'', ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'',
                ''Newton'', ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?trains.orValue(true) == false
                || s.model.name in [''trees''] && s.clientGroups.exists(g, !has(g.trainer))) || (s.strategy.name in [''Boosting'']
                || !(s.strategy.name in [''Boosting'', ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'', ''TrimmedMean''])
                && s.strategy.?traits.?hasQueries.orValue(false) == true || s.model.name in [''trees''] && s.clientGroups.exists(g,
                !has(g.trainer))))))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external)
                && has(f.external.federation) && (has(f.image) && ((s.strategy.name in [''Boosting'', ''Newton'', ''Study'']
                || !(s.strategy.name in [''Boosting'', ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'', ''TrimmedMean''])
                && s.strategy.?traits.?trains.orValue(true) == false || s.model.name in [''trees''] && s.clientGroups.exists(g,
                !has(g.trainer))) || (s.strategy.name in [''Boosting''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'',
                ''Newton'', ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?hasQueries.orValue(false) ==
                true || s.model.name in [''trees''] && s.clientGroups.exists(g, !has(g.trainer)))))))'
              optionalOldSelf: true
              message: image is for training pods, but sites run this algorithm without one; remove it
              reason: FieldValueForbidden
              fieldPath: .clientGroups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.image)
                && s.training.?vectorize.orValue(false)))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation) && (has(f.image) && s.training.?vectorize.orValue(false))))'
              optionalOldSelf: true
              message: image is for training pods, which cannot follow spec.training.vectorize; remove one of them
              reason: FieldValueForbidden
              fieldPath: .clientGroups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (s.clientPods
                == ''PerRound'')) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external)
                && has(f.external.federation)) && (s.clientPods == ''PerRound''))'
              optionalOldSelf: true
              message: cannot be PerRound with an external group; remove it
              reason: FieldValueForbidden
              fieldPath: .clientPods
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (f.?data.?claimName.hasValue()
                || !f.?data.?name.hasValue() && s.?data.?claimName.hasValue()))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (f.?data.?claimName.hasValue() ||
                !f.?data.?name.hasValue() && s.?data.?claimName.hasValue())))'
              optionalOldSelf: true
              message: data.claimName is not for a federation, whose sites have their own volumes; set data.name to the data
                set that they offer, and claimName only in the data of groups with pods, and in spec.evaluation.data
              reason: FieldValueForbidden
              fieldPath: .clientGroups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (f.?data.?path.hasValue()
                || !f.?data.?name.hasValue() && s.?data.?path.hasValue()))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (f.?data.?path.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?path.hasValue())))'
              optionalOldSelf: true
              message: data.path is not for a federation, whose sites choose their own files; set only data.name, to the data
                set that they offer
              reason: FieldValueForbidden
              fieldPath: .clientGroups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (!(f.?data.?name.or(s.?data.?name).orValue('''')
                in [''cifar10'', ''digits'', ''mnist'', ''synthetic-linear'', ''synthetic-logistic'']) && (f.?data.?partition.hasValue()
                || !f.?data.?name.hasValue() && s.?data.?partition.hasValue() || f.?data.?maxTrainSamples.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?maxTrainSamples.hasValue() || f.?data.?maxTestSamples.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?maxTestSamples.hasValue())))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation) && (!(f.?data.?name.or(s.?data.?name).orValue('''') in [''cifar10'',
                ''digits'', ''mnist'', ''synthetic-linear'', ''synthetic-logistic'']) && (f.?data.?partition.hasValue() ||
                !f.?data.?name.hasValue() && s.?data.?partition.hasValue() || f.?data.?maxTrainSamples.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?maxTrainSamples.hasValue() || f.?data.?maxTestSamples.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?maxTestSamples.hasValue()))))'
              optionalOldSelf: true
              message: a job cannot choose a part of a site's files; remove partition, maxTrainSamples and maxTestSamples
              reason: FieldValueForbidden
              fieldPath: .clientGroups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (s.clientGroups.size()
                == 1 && ''Evaluator'' in s.evaluation.modes && !has(s.evaluation.data) && !has(s.evaluation.template) && s.clientGroups[0].?nodes.orValue(1)
                == 1 && has(s.clientGroups[0].args) && s.clientGroups[0].args.exists(a, a.contains(''/fedjob-data'')))) ||
                oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.clientGroups.size() == 1 && ''Evaluator'' in s.evaluation.modes && !has(s.evaluation.data) && !has(s.evaluation.template)
                && s.clientGroups[0].?nodes.orValue(1) == 1 && has(s.clientGroups[0].args) && s.clientGroups[0].args.exists(a,
                a.contains(''/fedjob-data''))))'
              optionalOldSelf: true
              message: the script's args name /fedjob-data, which the evaluator lacks, since only the sites have the data;
                set it to [Clients], or set spec.evaluation.data.claimName
              reason: FieldValueForbidden
              fieldPath: .evaluation.modes
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (has(s.model.initFrom)
                && !has(s.model.initFrom.federatedJob))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (has(s.model.initFrom) && !has(s.model.initFrom.federatedJob)))'
              optionalOldSelf: true
              message: the sites of a federation approve the digest of the initial model, but the operator reads no files;
                use federatedJob, or `fedjob run` with the file
              reason: FieldValueForbidden
              fieldPath: .model.initFrom
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (s.clientGroups.size()
                == 1 && !has(f.trainer) && !has(f.image) && !f.?data.?name.hasValue() && ''Evaluator'' in s.evaluation.modes
                && !has(s.evaluation.data) && s.model.exclude.size() == 0 && !(s.model.name in [''none'']) && !(s.strategy.name
                in [''Boosting'', ''Newton'', ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'', ''FedAdam'',
                ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'',
                ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?trains.orValue(true) == false || s.model.name
                in [''trees''] && s.clientGroups.exists(g, !has(g.trainer))) && has(s.data) && (!(s.data.name in [''cifar10'',
                ''csv'', ''digits'', ''images'', ''mnist'', ''npz'', ''synthetic-linear'', ''synthetic-logistic'', ''table'',
                ''texts'']) || s.data.name == ''images'' && !(s.model.name in [''image-classifier'']) || s.data.name == ''texts''
                && !(s.model.name in [''language-model'', ''text-classifier'']))))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (s.clientGroups.size() == 1 && !has(f.trainer)
                && !has(f.image) && !f.?data.?name.hasValue() && ''Evaluator'' in s.evaluation.modes && !has(s.evaluation.data)
                && s.model.exclude.size() == 0 && !(s.model.name in [''none'']) && !(s.strategy.name in [''Boosting'', ''Newton'',
                ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'', ''TrimmedMean''])
                && s.strategy.?traits.?trains.orValue(true) == false || s.model.name in [''trees''] && s.clientGroups.exists(g,
                !has(g.trainer))) && has(s.data) && (!(s.data.name in [''cifar10'', ''csv'', ''digits'', ''images'', ''mnist'',
                ''npz'', ''synthetic-linear'', ''synthetic-logistic'', ''table'', ''texts'']) || s.data.name == ''images''
                && !(s.model.name in [''image-classifier'']) || s.data.name == ''texts'' && !(s.model.name in [''language-model'',
                ''text-classifier''])))))'
              optionalOldSelf: true
              message: the evaluator has no such data, only the sites have; set spec.evaluation.modes to [Clients], or spec.evaluation.data;
                [] turns evaluation off
              reason: FieldValueInvalid
              fieldPath: .data.name
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (has(s.code)
                && !has(s.code.git) && !has(s.code.configMap))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (has(s.code) && !has(s.code.git) && !has(s.code.configMap)))'
              optionalOldSelf: true
              message: is a file of the code; set code.git too, or use `fedjob submit`
              reason: FieldValueForbidden
              fieldPath: .code.requirements
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (has(s.code)
                && s.code.groups.exists(name, !s.clientGroups.exists(g, g.name == name && (has(g.trainer) || s.strategy.name.contains('':''))))))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (has(s.code) && s.code.groups.exists(name, !s.clientGroups.exists(g, g.name == name && (has(g.trainer)
                || s.strategy.name.contains('':''))))))'
              optionalOldSelf: true
              message: lists a name that no group with a trainer has
              reason: FieldValueInvalid
              fieldPath: .code.groups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (has(s.code)
                && (has(s.code.git) || has(s.code.requirements)) && !s.strategy.name.contains('':'') && !s.clientGroups.exists(g,
                has(g.trainer) && (s.code.groups.size() > 0 ? g.name in s.code.groups : (!has(g.external) || has(s.code.git)
                || g.name == s.clientGroups[0].name && (''Evaluator'' in s.evaluation.modes && s.clientGroups[0].?nodes.orValue(1)
                == 1 || s.serve.replicas > 0)))))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (has(s.code) && (has(s.code.git) || has(s.code.requirements))
                && !s.strategy.name.contains('':'') && !s.clientGroups.exists(g, has(g.trainer) && (s.code.groups.size() >
                0 ? g.name in s.code.groups : (!has(g.external) || has(s.code.git) || g.name == s.clientGroups[0].name &&
                (''Evaluator'' in s.evaluation.modes && s.clientGroups[0].?nodes.orValue(1) == 1 || s.serve.replicas > 0))))))'
              optionalOldSelf: true
              message: reaches no trainer; list a group with one in code.groups, or remove git and requirements
              reason: FieldValueForbidden
              fieldPath: .code
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue()
                && s.model.exclude.size() > 0)) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue() && s.model.exclude.size()
                > 0))'
              optionalOldSelf: true
              message: sites refuse personal layers under secure aggregation, since a server could spoil those of a site's
                peers; remove it
              reason: FieldValueForbidden
              fieldPath: .model.exclude
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue()
                && (s.strategy.name in [''Scaffold''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'', ''FedAdam'',
                ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'',
                ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?keepsMemory.orValue(false) == true))) ||
                oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.?privacy.?secureAggregation.hasValue() && (s.strategy.name in [''Scaffold''] || !(s.strategy.name in
                [''Boosting'', ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'',
                ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?keepsMemory.orValue(false)
                == true)))'
              optionalOldSelf: true
              message: keeps memory at each site, which sites refuse under secure aggregation; use a strategy without, such
                as FedAvg
              reason: FieldValueForbidden
              fieldPath: .strategy.name
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (s.?privacy.?secureAggregation.hasValue()
                && s.clientGroups.size() == 1 && f.external.members.size() > 0 && (f.external.members.size() < s.?privacy.?secureAggregation.?minParties.orValue(3)
                || f.external.members.size() > 100 && (!has(s.roundPolicy.clientsPerRound) || ''Clients'' in s.evaluation.modes)))))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (s.?privacy.?secureAggregation.hasValue() && s.clientGroups.size() == 1 && f.external.members.size() >
                0 && (f.external.members.size() < s.?privacy.?secureAggregation.?minParties.orValue(3) || f.external.members.size()
                > 100 && (!has(s.roundPolicy.clientsPerRound) || ''Clients'' in s.evaluation.modes)))))'
              optionalOldSelf: true
              message: secure aggregation needs from minParties to 100 sites; change external.members, or remove spec.privacy
                if the sites agree to do without it
              reason: FieldValueInvalid
              fieldPath: .clientGroups
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (s.?privacy.?secureAggregation.hasValue()
                && (s.roundPolicy.?minReports.orValue(100) < s.?privacy.?secureAggregation.?minParties.orValue(3) || has(s.roundPolicy.clientsPerRound)
                && (type(s.roundPolicy.clientsPerRound) == int || s.clientGroups.size() == 1 && f.external.members.size()
                > 0) && has(s.roundPolicy.clientsPerRound) && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < s.?privacy.?secureAggregation.?minParties.orValue(3) : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'')
                && (int(s.roundPolicy.clientsPerRound.substring(0, s.roundPolicy.clientsPerRound.size() - 1)) * f.external.members.size()
                + 99) / 100 < s.?privacy.?secureAggregation.?minParties.orValue(3)))))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (s.?privacy.?secureAggregation.hasValue()
                && (s.roundPolicy.?minReports.orValue(100) < s.?privacy.?secureAggregation.?minParties.orValue(3) || has(s.roundPolicy.clientsPerRound)
                && (type(s.roundPolicy.clientsPerRound) == int || s.clientGroups.size() == 1 && f.external.members.size()
                > 0) && has(s.roundPolicy.clientsPerRound) && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < s.?privacy.?secureAggregation.?minParties.orValue(3) : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'')
                && (int(s.roundPolicy.clientsPerRound.substring(0, s.roundPolicy.clientsPerRound.size() - 1)) * f.external.members.size()
                + 99) / 100 < s.?privacy.?secureAggregation.?minParties.orValue(3))))))'
              optionalOldSelf: true
              message: allows fewer sites than secure aggregation needs (minParties); raise minReports and clientsPerRound
              reason: FieldValueInvalid
              fieldPath: .roundPolicy
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue()
                && s.training.?localBaseline.orValue(false) && s.clientGroups.size() > 1)) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue()
                && s.training.?localBaseline.orValue(false) && s.clientGroups.size() > 1))'
              optionalOldSelf: true
              message: with secure aggregation, a group of pods has no site to show its own figures; remove it, or that group
              reason: FieldValueForbidden
              fieldPath: .training.localBaseline
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.external.project)
                && f.external.members.size() >= 3 && !s.?privacy.?secureAggregation.hasValue()))) || oldSelf.hasValue() &&
                [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.external.project)
                && f.external.members.size() >= 3 && !s.?privacy.?secureAggregation.hasValue())))'
              optionalOldSelf: true
              message: a project of 3 sites or more needs it; draft the job with `fedjob init --project`
              reason: FieldValueRequired
              fieldPath: .privacy.secureAggregation
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.external.project)
                && (has(s.roundPolicy.clientsPerRound) && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < f.external.members.size() : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'') && (int(s.roundPolicy.clientsPerRound.substring(0,
                s.roundPolicy.clientsPerRound.size() - 1)) * f.external.members.size() + 99) / 100 < f.external.members.size())
                || s.roundPolicy.?minReports.orValue(f.external.members.size()) < f.external.members.size())))) || oldSelf.hasValue()
                && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.external.project)
                && (has(s.roundPolicy.clientsPerRound) && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < f.external.members.size() : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'') && (int(s.roundPolicy.clientsPerRound.substring(0,
                s.roundPolicy.clientsPerRound.size() - 1)) * f.external.members.size() + 99) / 100 < f.external.members.size())
                || s.roundPolicy.?minReports.orValue(f.external.members.size()) < f.external.members.size()))))'
              optionalOldSelf: true
              message: a project's job needs all its sites; remove clientsPerRound and minReports
              reason: FieldValueForbidden
              fieldPath: .roundPolicy
            - rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.external.project)
                && s.?minClients.orValue(f.external.members.size()) < f.external.members.size()))) || oldSelf.hasValue() &&
                [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation) && (has(f.external.project)
                && s.?minClients.orValue(f.external.members.size()) < f.external.members.size())))'
              optionalOldSelf: true
              message: a project's job needs all its sites; remove it
              reason: FieldValueForbidden
              fieldPath: .minClients
          status:
            description: Observed state of the job.
            type: object
            properties:
              observedGeneration:
                description: metadata.generation that this status describes.
                type: integer
                minimum: 0
                maximum: 9007199254740991
              phase:
                description: Summary of the conditions in one word.
                type: string
                enum:
                - Pending
                - AwaitingApproval
                - Starting
                - Running
                - WaitingForClients
                - Suspending
                - Suspended
                - Complete
                - Failed
              reason:
                description: Reason of the condition that explains the phase.
                type: string
                maxLength: 1024
              message:
                description: Message of the condition that explains the phase.
                type: string
                maxLength: 32768
              term:
                description: Packed.
                type: integer
                minimum: 0
                maximum: 9007199254740991
              rounds:
                description: Number of rounds.
                type: object
                properties:
                  committed:
                    description: Number of the last committed round; 0 is the initial model, -1 if there is none.
                    type: integer
                    minimum: -1
                    maximum: 1000000
                  total:
                    description: Number of rounds in the spec.
                    type: integer
                    minimum: 0
                    maximum: 1000000
              currentRound:
                description: The current round.
                type: object
                properties:
                  number:
                    description: Number of the round.
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  attempt:
                    description: Number of the attempt.
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  resample:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  repeats:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  state:
                    description: Provisioning (participants are starting), Open (they train) or Evaluating.
                    type: string
                    enum:
                    - Provisioning
                    - Open
                    - Evaluating
                  selected:
                    description: Packed.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  bootId:
                    description: Packed.
                    type: string
                    maxLength: 1024
                  startedAt:
                    description: Packed.
                    type: string
                    format: date-time
                    maxLength: 64
                  deadline:
                    description: Packed.
                    type: string
                    format: date-time
                    maxLength: 64
                  maxWeight:
                    description: Packed.
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  guests:
                    description: Packed.
                    type: array
                    maxItems: 10000
                    items:
                      type: object
                      properties:
                        worker:
                          type: integer
                          minimum: 0
                          maximum: 9999
                        clients:
                          type: array
                          maxItems: 10000
                          items:
                            type: integer
                            minimum: 0
                            maximum: 9999
                          x-kubernetes-list-type: atomic
                      required:
                      - worker
                      - clients
                    x-kubernetes-list-type: atomic
                  wereSilent:
                    description: Packed.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  reported:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 10000
                  reevaluation:
                    description: Packed.
                    type: object
                    properties:
                      repeats:
                        type: integer
                        minimum: 1
                        maximum: 9007199254740991
                      startedAt:
                        type: string
                        format: date-time
                        maxLength: 64
                    required:
                    - repeats
                    - startedAt
                  turns:
                    description: Packed.
                    type: object
                    properties:
                      pending:
                        type: integer
                        minimum: 0
                        maximum: 10000
                      since:
                        type: string
                        format: date-time
                        maxLength: 64
                      skipped:
                        type: array
                        maxItems: 10000
                        items:
                          type: integer
                          minimum: 0
                          maximum: 9999
                        x-kubernetes-list-type: atomic
                    required:
                    - since
                  progress:
                    description: Packed.
                    type: object
                    properties:
                      observedAt:
                        type: string
                        format: date-time
                        maxLength: 64
                      clients:
                        type: array
                        maxItems: 32
                        items:
                          type: object
                          properties:
                            client:
                              type: integer
                              minimum: 0
                              maximum: 9999
                            state:
                              type: string
                              maxLength: 1024
                            device:
                              type: string
                              maxLength: 1024
                            step:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            steps:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            epoch:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            epochs:
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            loss:
                              type: number
                            transfer:
                              type: object
                              properties:
                                direction:
                                  type: string
                                  maxLength: 1024
                                bytes:
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                totalBytes:
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                bytesPerSecond:
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                retries:
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                stalledSince:
                                  type: string
                                  format: date-time
                                  maxLength: 64
                              required:
                              - direction
                              - bytes
                          required:
                          - client
                          - state
                        x-kubernetes-list-type: atomic
                    required:
                    - observedAt
                required:
                - number
              failedRound:
                description: The round in which the job has failed.
                type: object
                properties:
                  number:
                    description: Number of the round.
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  attempt:
                    description: Number of the attempt.
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  resample:
                    description: Number of earlier selections of participants for this round.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  repeats:
                    description: Number of repetitions with the same participants because a trainer or its data failed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  state:
                    description: Provisioning (participants are starting), Open (they train) or Evaluating.
                    type: string
                    enum:
                    - Provisioning
                    - Open
                    - Evaluating
                  selected:
                    description: Indices of the participants, ascending.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  bootId:
                    description: Id of the aggregator's current process; after a restart, a new attempt begins.
                    type: string
                    maxLength: 1024
                  startedAt:
                    description: Start of this attempt.
                    type: string
                    format: date-time
                    maxLength: 64
                  deadline:
                    description: Deadline of this attempt; unset while participants are starting.
                    type: string
                    format: date-time
                    maxLength: 64
                  maxWeight:
                    description: Maximum weight of an update in examples; unset if there is no limit.
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  guests:
                    description: 'In stateless groups: the participants that train at another worker than their own.'
                    type: array
                    maxItems: 10000
                    items:
                      type: object
                      properties:
                        worker:
                          description: Index of the worker's first client.
                          type: integer
                          minimum: 0
                          maximum: 9999
                        clients:
                          description: Indices of the participants, ascending.
                          type: array
                          maxItems: 10000
                          items:
                            type: integer
                            minimum: 0
                            maximum: 9999
                          x-kubernetes-list-type: atomic
                      required:
                      - worker
                      - clients
                    x-kubernetes-list-type: atomic
                  wereSilent:
                    description: Indices of the pods and external clients that have been silent during this round, ascending.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  reported:
                    description: Number of verified reports.
                    type: integer
                    minimum: 0
                    maximum: 10000
                  reevaluation:
                    description: Set once the round's evaluation has failed and is repeated.
                    type: object
                    properties:
                      repeats:
                        description: Number of earlier attempts, which maxAttempts limits.
                        type: integer
                        minimum: 1
                        maximum: 9007199254740991
                      startedAt:
                        description: Start of this attempt.
                        type: string
                        format: date-time
                        maxLength: 64
                    required:
                    - repeats
                    - startedAt
                  turns:
                    description: 'With clientPods PerRound: the progress of the survey, or of the evaluation by clients.'
                    type: object
                    properties:
                      pending:
                        description: Number of clients that are taking their turn or waiting for it.
                        type: integer
                        minimum: 0
                        maximum: 10000
                      since:
                        description: Time at which that number changed last.
                        type: string
                        format: date-time
                        maxLength: 64
                      skipped:
                        description: Indices of the clients that did not start or answer in time, ascending.
                        type: array
                        maxItems: 10000
                        items:
                          type: integer
                          minimum: 0
                          maximum: 9999
                        x-kubernetes-list-type: atomic
                    required:
                    - since
                  progress:
                    description: Each client's device, step, loss and transfer, once the attempt has lasted 30 seconds.
                    type: object
                    properties:
                      observedAt:
                        description: Time of the figures.
                        type: string
                        format: date-time
                        maxLength: 64
                      clients:
                        description: '32 of them: those with a stalled upload, then the first by index.'
                        type: array
                        maxItems: 32
                        items:
                          type: object
                          properties:
                            client:
                              description: Index of the client.
                              type: integer
                              minimum: 0
                              maximum: 9999
                            state:
                              description: Fetching (the model), Training or Uploading.
                              type: string
                              maxLength: 1024
                            device:
                              description: cpu or gpu.
                              type: string
                              maxLength: 1024
                            step:
                              description: Steps of the optimizer in this round so far.
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            steps:
                              description: Planned steps of this round.
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            epoch:
                              description: Finished epochs of this round.
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            epochs:
                              description: Planned epochs of this round.
                              type: integer
                              minimum: 0
                              maximum: 9007199254740991
                            loss:
                              description: A recent training loss; unset also if it is not finite.
                              type: number
                            transfer:
                              description: While it fetches or uploads a large model.
                              type: object
                              properties:
                                direction:
                                  description: Download or Upload.
                                  type: string
                                  maxLength: 1024
                                bytes:
                                  description: Bytes that have arrived.
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                totalBytes:
                                  description: Bytes of the whole transfer, once they are known.
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                bytesPerSecond:
                                  description: Mean rate until the last progress.
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                retries:
                                  description: Number of its requests that have failed.
                                  type: integer
                                  minimum: 0
                                  maximum: 9007199254740991
                                stalledSince:
                                  description: Time of the last progress, if there has been none for a minute.
                                  type: string
                                  format: date-time
                                  maxLength: 64
                              required:
                              - direction
                              - bytes
                          required:
                          - client
                          - state
                        x-kubernetes-list-type: atomic
                    required:
                    - observedAt
                required:
                - number
              extendedAfter:
                description: Packed.
                type: integer
                minimum: 0
                maximum: 1000000
              failedAttempts:
                description: Packed.
                type: integer
                minimum: 0
                maximum: 9007199254740991
              clients:
                description: State of the clients.
                type: object
                properties:
                  desired:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 10000
                  ready:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 10000
                  lost:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 10000
                  lostIndices:
                    description: Indices of the lost clients, ascending.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  lateIndices:
                    description: 'With lateJoiners Refuse: indices of the clients that were not ready at the start, ascending.'
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  replaced:
                    description: Packed.
                    type: array
                    maxItems: 10000
                    items:
                      type: object
                      properties:
                        index:
                          type: integer
                          minimum: 0
                          maximum: 9999
                        generation:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                        firstOrdinal:
                          type: integer
                          minimum: 0
                          maximum: 9007199254740991
                      required:
                      - index
                      - generation
                      - firstOrdinal
                    x-kubernetes-list-type: atomic
                  overdue:
                    description: Indices of clients that missed the last deadline.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  silent:
                    description: Clients that give no sign of life, by index.
                    type: array
                    maxItems: 10000
                    items:
                      type: object
                      properties:
                        client:
                          description: Index of the client.
                          type: integer
                          minimum: 0
                          maximum: 9999
                        since:
                          description: Time of its last sign of life.
                          type: string
                          format: date-time
                          maxLength: 64
                        run:
                          description: Fingerprint of its process.
                          type: string
                          maxLength: 16
                        leftOut:
                          description: True while the job goes on without it.
                          type: boolean
                        message:
                          description: The client's name, why the job does not leave it out, and the remedy.
                          type: string
                          maxLength: 512
                      required:
                      - client
                      - since
                    x-kubernetes-list-type: atomic
              endedPods:
                description: Failed pods that are deleted to free their resources.
                type: array
                maxItems: 1000
                items:
                  type: object
                  properties:
                    role:
                      description: Role of the pod.
                      type: string
                      enum:
                      - client
                      - evaluator
                    index:
                      description: Index of the client; 0 for the evaluator.
                      type: integer
                      minimum: 0
                      maximum: 9999
                    ordinal:
                      description: Last number of the pod's name.
                      type: integer
                      minimum: 0
                      maximum: 1000000
                    uid:
                      description: Unique id of the program that ran in the pod.
                      type: string
                      maxLength: 1024
                    endedAt:
                      description: Time of the failure.
                      type: string
                      format: date-time
                      maxLength: 64
                    reason:
                      description: Machine-readable reason in CamelCase.
                      type: string
                      maxLength: 1024
                    message:
                      description: Human-readable explanation.
                      type: string
                      maxLength: 1024
                    node:
                      description: Number of the client's further node that failed.
                      type: integer
                      minimum: 1
                      maximum: 63
                    isDisruption:
                      description: True if the cluster has ended the pod.
                      type: boolean
                    container:
                      description: Name of the sidecar that failed; unset if the client did.
                      type: string
                      maxLength: 1024
                    log:
                      description: End of the failed container's log; only for the three latest failed pods.
                      type: string
                      maxLength: 16384
                  required:
                  - role
                  - index
                  - ordinal
                  - uid
                  - endedAt
                  - reason
                  - message
                x-kubernetes-list-type: atomic
              stoppedPods:
                description: Packed.
                type: array
                maxItems: 5
                items:
                  type: object
                  properties:
                    role:
                      type: string
                      enum:
                      - aggregator
                      - client
                      - evaluator
                    index:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    ordinal:
                      type: integer
                      minimum: 0
                      maximum: 1000000
                    stoppedAt:
                      type: string
                      format: date-time
                      maxLength: 64
                    reason:
                      type: string
                      maxLength: 1024
                    message:
                      type: string
                      maxLength: 1024
                    isFailure:
                      type: boolean
                  required:
                  - role
                  - index
                  - ordinal
                  - stoppedAt
                  - reason
                  - message
                  - isFailure
                x-kubernetes-list-type: atomic
              halfPlaced:
                description: Packed.
                type: array
                maxItems: 10000
                items:
                  type: object
                  properties:
                    index:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    uid:
                      type: string
                      maxLength: 1024
                    count:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    retryAt:
                      type: string
                      format: date-time
                      maxLength: 64
                    reason:
                      type: string
                      maxLength: 1024
                    message:
                      type: string
                      maxLength: 1024
                  required:
                  - index
                  - uid
                  - count
                  - retryAt
                  - reason
                  - message
                x-kubernetes-list-type: atomic
              podTallies:
                description: Packed.
                type: array
                maxItems: 10008
                items:
                  type: object
                  properties:
                    role:
                      type: string
                      enum:
                      - aggregator
                      - client
                      - evaluator
                    indices:
                      type: array
                      maxItems: 10000
                      items:
                        type: integer
                        minimum: 0
                        maximum: 9999
                      x-kubernetes-list-type: atomic
                    ordinal:
                      type: integer
                      minimum: 0
                      maximum: 1000001
                    failures:
                      type: integer
                      minimum: 0
                      maximum: 1000001
                    disruptions:
                      type: integer
                      minimum: 0
                      maximum: 1000
                    disruptedAt:
                      type: string
                      format: date-time
                      maxLength: 64
                    disruptedPod:
                      type: string
                      maxLength: 1024
                    isUnused:
                      type: boolean
                  required:
                  - role
                  - indices
                x-kubernetes-list-type: atomic
              acceptedBy:
                description: Packed.
                type: string
                maxLength: 1024
              acceptedSpec:
                description: 'On a cluster: the spec that the operator has accepted, with the allowed changes since then,
                  as JSON text.'
                type: string
                maxLength: 1048576
              layout:
                description: Client indices of the groups.
                type: array
                maxItems: 64
                items:
                  type: object
                  properties:
                    group:
                      description: Name of the group.
                      type: string
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      minLength: 1
                      maxLength: 40
                    first:
                      description: Index of its first client.
                      type: integer
                      minimum: 0
                      maximum: 9999
                    count:
                      description: Number of indices reserved for the group.
                      type: integer
                      minimum: 0
                      maximum: 10000
                    since:
                      description: 'For clients that an edit has added: their first round.'
                      type: integer
                      minimum: 0
                      maximum: 1000000
                    firstArgs:
                      description: 'If the group''s `args` were edited: those with which these clients began.'
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 1024
                      x-kubernetes-list-type: atomic
                  required:
                  - group
                  - first
                  - count
                x-kubernetes-list-type: atomic
              federation:
                description: 'With `external.federation`: the sites, and whether each has approved the job.'
                type: object
                properties:
                  name:
                    description: Packed.
                    type: string
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    minLength: 1
                    maxLength: 40
                  sites:
                    description: The sites in the order of their indices, fixed when the job is accepted.
                    type: array
                    minItems: 1
                    maxItems: 1000
                    items:
                      type: object
                      properties:
                        name:
                          description: Name of the site.
                          type: string
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                        verdict:
                          description: NotJoined, Unanswered, AwaitingApproval, AwaitingKeys, Approved, Rejected (by a person),
                            Refused (by its policy) or Removed.
                          type: string
                          maxLength: 1024
                        message:
                          description: The site's reason for a rejection or a refusal; only for the first 10 sites.
                          type: string
                          maxLength: 1024
                        waitsFor:
                          description: 'Why the site does not train: Joining, Connection, Answer, Approval, Keys, Policy or
                            OtherJobs; for its training pod: Queue, Gpu, Node, Image, Start, or Pod for any other cause.'
                          type: string
                          maxLength: 1024
                      required:
                      - name
                    x-kubernetes-list-type: atomic
                  analysis:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  approvalDigest:
                    description: Digest of that analysis without the job's name and id.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  keys:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  code:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  initFrom:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  approvedRounds:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  admittedAt:
                    description: Packed.
                    type: string
                    format: date-time
                    maxLength: 64
                  waitingSince:
                    description: Set while a job that has started waits for sites.
                    type: string
                    format: date-time
                    maxLength: 64
                  heldUpSince:
                    description: The same while the round or its evaluation needs a site whose training pod waits.
                    type: string
                    format: date-time
                    maxLength: 64
                  continuedAt:
                    description: Packed.
                    type: string
                    format: date-time
                    maxLength: 64
                  hasReport:
                    description: Packed.
                    type: boolean
                  isPublished:
                    description: Packed.
                    type: boolean
                  message:
                    description: 'For a finished job: why the sites lack results.'
                    type: string
                    maxLength: 1024
              startup:
                description: Packed.
                type: object
                properties:
                  attempt:
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  beganAt:
                    type: string
                    format: date-time
                    maxLength: 64
                  retryAt:
                    type: string
                    format: date-time
                    maxLength: 64
                required:
                - beganAt
              gpus:
                description: Packed.
                type: object
                properties:
                  requested:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  held:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  waiting:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
              givingWay:
                description: Set once the job has taken part in a trial, in which jobs that lack GPUs give way to one of them.
                type: object
                properties:
                  trial:
                    description: The current trial.
                    type: object
                    properties:
                      role:
                        description: Giving (the job has no pending pods with GPUs) or Receiving (other jobs give way to it).
                        type: string
                        enum:
                        - Giving
                        - Receiving
                      since:
                        description: Time at which the job took this role.
                        type: string
                        format: date-time
                        maxLength: 64
                      until:
                        description: Latest end of the trial.
                        type: string
                        format: date-time
                        maxLength: 64
                      gpus:
                        description: 'Giving: the GPUs that the job releases.'
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      keptGroups:
                        description: 'Giving: the groups that keep their pods, since their GPUs would not help. `spec.evaluation`
                          is the evaluator.'
                        type: array
                        maxItems: 65
                        items:
                          type: string
                          maxLength: 1024
                        x-kubernetes-list-type: atomic
                    required:
                    - role
                    - since
                    - until
                  isResting:
                    description: True from the release of the job's GPUs until it has enough again.
                    type: boolean
                  continuedAt:
                    description: Packed.
                    type: string
                    format: date-time
                    maxLength: 64
                  failedTrials:
                    description: Set if other jobs have given way in vain; unset once the job has its GPUs.
                    type: object
                    properties:
                      count:
                        description: Number of such trials in a row.
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      gpus:
                        description: Most GPUs that the job held and was offered.
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      retryAt:
                        description: Earliest time of another trial with no more GPUs.
                        type: string
                        format: date-time
                        maxLength: 64
                    required:
                    - count
                    - gpus
                    - retryAt
              utilization:
                description: Packed.
                type: object
                properties:
                  busy:
                    type: number
                    minimum: 0
                    maximum: 1
                  cause:
                    type: string
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    minLength: 1
                    maxLength: 63
                  trainingSeconds:
                    type: number
                    minimum: 0
                    maximum: 1.0e+18
                  waits:
                    type: array
                    maxItems: 16
                    items:
                      type: object
                      properties:
                        cause:
                          type: string
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          minLength: 1
                          maxLength: 63
                        seconds:
                          type: number
                          minimum: 0
                          maximum: 1.0e+18
                      required:
                      - cause
                      - seconds
                    x-kubernetes-list-type: atomic
                  rounds:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  unknownRounds:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  suspendedSeconds:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
              participation:
                description: Packed.
                type: string
                maxLength: 110000
              summary:
                description: Columns of `kubectl get`.
                type: object
                properties:
                  rounds:
                    description: Committed and total rounds, such as 4/10.
                    type: string
                    maxLength: 1024
                  clients:
                    description: Ready and desired clients, such as 20/20.
                    type: string
                    maxLength: 1024
                  metric:
                    description: The objective's metric, such as accuracy 0.9120.
                    type: string
                    maxLength: 1024
                  gpus:
                    description: Held and requested GPUs, such as 20/20.
                    type: string
                    maxLength: 1024
                  waiting:
                    description: 'The sites of a federation that do not train, and what each waits for, such as `north: GPU`.'
                    type: string
                    maxLength: 1024
                  warnings:
                    description: The names of the job's warnings. `Data` stands for those about the clients' files.
                    type: string
                    maxLength: 1024
              metrics:
                description: Metrics of the newest evaluated model.
                type: array
                maxItems: 64
                items:
                  type: object
                  properties:
                    name:
                      description: Name, such as accuracy.
                      type: string
                      minLength: 1
                      maxLength: 64
                    value:
                      description: Value, which is finite.
                      type: number
                  required:
                  - name
                  - value
                x-kubernetes-list-type: atomic
              initialMetrics:
                description: Metrics of round 0, the initial model, if it was evaluated.
                type: array
                maxItems: 64
                items:
                  type: object
                  properties:
                    name:
                      description: Name, such as accuracy.
                      type: string
                      minLength: 1
                      maxLength: 64
                    value:
                      description: Value, which is finite.
                      type: number
                  required:
                  - name
                  - value
                x-kubernetes-list-type: atomic
              recentRounds:
                description: Packed.
                type: array
                maxItems: 10
                items:
                  type: object
                  properties:
                    number:
                      type: integer
                      minimum: 0
                      maximum: 1000000
                    digest:
                      type: string
                      pattern: ^sha256:[0-9a-f]{64}$
                      maxLength: 71
                    attempt:
                      type: integer
                      minimum: 1
                      maximum: 9007199254740991
                    resample:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    reported:
                      type: integer
                      minimum: 0
                      maximum: 10000
                    contributors:
                      type: array
                      maxItems: 1000
                      items:
                        type: integer
                        minimum: 0
                        maximum: 9999
                      x-kubernetes-list-type: atomic
                    refused:
                      type: integer
                      minimum: 0
                      maximum: 10000
                    failed:
                      type: integer
                      minimum: 0
                      maximum: 10000
                    judged:
                      type: integer
                      minimum: 0
                      maximum: 10000
                    judgements:
                      type: array
                      maxItems: 10
                      items:
                        type: object
                        properties:
                          client:
                            type: integer
                            minimum: 0
                            maximum: 9999
                          verdict:
                            type: string
                            maxLength: 1024
                          evidence:
                            type: string
                            maxLength: 1024
                        required:
                        - client
                        - verdict
                      x-kubernetes-list-type: atomic
                    examples:
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    committedAt:
                      type: string
                      format: date-time
                      maxLength: 64
                    durationSeconds:
                      type: number
                      minimum: 0
                    metrics:
                      type: array
                      maxItems: 64
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 64
                          value:
                            type: number
                        required:
                        - name
                        - value
                      x-kubernetes-list-type: atomic
                    evaluationProblem:
                      type: string
                      maxLength: 1024
                    notFinite:
                      type: string
                      maxLength: 1024
                    isUntrained:
                      type: boolean
                  required:
                  - number
                  - digest
                x-kubernetes-list-type: atomic
              warnings:
                description: 'Warnings about the result: one of each kind, and those of a study.'
                type: array
                maxItems: 48
                items:
                  type: object
                  properties:
                    reason:
                      description: The name of the warning, such as NoExamples.
                      type: string
                      maxLength: 1024
                    round:
                      description: The first round in which the warning applied.
                      type: integer
                      minimum: 0
                      maximum: 1000000
                    message:
                      description: Description of the problem, with the setting that causes it or the remedy.
                      type: string
                      maxLength: 1024
                  required:
                  - reason
                  - round
                  - message
                x-kubernetes-list-type: atomic
              localBaseline:
                description: Packed.
                type: object
                properties:
                  round:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  federatedBetter:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  aloneBetter:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  undecided:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  restarted:
                    type: array
                    maxItems: 1000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  message:
                    type: string
                    maxLength: 1024
                required:
                - round
                - message
              best:
                description: The best model by the objective.
                type: object
                properties:
                  round:
                    description: Round of the model.
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  value:
                    description: Value of that metric.
                    type: number
                  examples:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  metrics:
                    description: Packed.
                    type: array
                    maxItems: 64
                    items:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 64
                        value:
                          type: number
                      required:
                      - name
                      - value
                    x-kubernetes-list-type: atomic
                  digest:
                    description: Digest of its checkpoint.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                required:
                - round
                - value
                - digest
              choice:
                description: Packed.
                type: object
                properties:
                  basis:
                    type: object
                    properties:
                      metric:
                        type: string
                        maxLength: 1024
                      mode:
                        type: string
                        maxLength: 1024
                      clients:
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      digest:
                        type: string
                        maxLength: 1024
                    required:
                    - digest
                  since:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  compared:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  skipped:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  answered:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  isOutdated:
                    type: boolean
              lastImprovement:
                description: Packed.
                type: object
                properties:
                  round:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  value:
                    type: number
                  examples:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  metrics:
                    type: array
                    maxItems: 64
                    items:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 64
                        value:
                          type: number
                      required:
                      - name
                      - value
                    x-kubernetes-list-type: atomic
                  digest:
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                required:
                - round
                - value
                - digest
              divergence:
                description: Packed.
                type: object
                properties:
                  metric:
                    type: string
                    maxLength: 1024
                  firstLoss:
                    type: number
                  lastLoss:
                    type: number
                  lowestLoss:
                    type: number
                  rounds:
                    type: integer
                    minimum: 0
                    maximum: 10000
                  recovery:
                    type: object
                    properties:
                      round:
                        type: integer
                        minimum: 0
                        maximum: 1000000
                      base:
                        type: object
                        properties:
                          round:
                            type: integer
                            minimum: 0
                            maximum: 1000000
                          digest:
                            type: string
                            pattern: ^sha256:[0-9a-f]{64}$
                            maxLength: 71
                          path:
                            type: string
                            minLength: 1
                            maxLength: 4096
                        required:
                        - round
                        - digest
                      learningRateFactor:
                        type: number
                    required:
                    - round
                    - base
              model:
                description: The newest committed model.
                type: object
                properties:
                  round:
                    description: Round of the model.
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  digest:
                    description: Digest of its checkpoint.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  path:
                    description: Path of the checkpoint on the aggregator's volume, or in the folder of `fedjob run`.
                    type: string
                    minLength: 1
                    maxLength: 4096
                required:
                - round
                - digest
              keptModels:
                description: Packed.
                type: string
                maxLength: 80000
              modelSize:
                description: Packed.
                type: object
                properties:
                  bytes:
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  hasHalves:
                    type: boolean
                  keepsInitial:
                    type: boolean
                required:
                - bytes
              volume:
                description: The volume of an earlier job, if this one continues it.
                type: object
                properties:
                  claims:
                    description: Packed.
                    type: array
                    minItems: 1
                    maxItems: 7
                    items:
                      type: string
                      maxLength: 1024
                    x-kubernetes-list-type: atomic
                  job:
                    description: Name of the first job on the volume.
                    type: string
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    minLength: 1
                    maxLength: 40
                  jobUid:
                    description: Packed.
                    type: string
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    minLength: 1
                    maxLength: 63
                  round:
                    description: Last round that was found on the volume; absent until the round log has been read.
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  recovery:
                    description: Packed.
                    type: object
                    properties:
                      round:
                        type: integer
                        minimum: 0
                        maximum: 1000000
                      base:
                        type: object
                        properties:
                          round:
                            type: integer
                            minimum: 0
                            maximum: 1000000
                          digest:
                            type: string
                            pattern: ^sha256:[0-9a-f]{64}$
                            maxLength: 71
                          path:
                            type: string
                            minLength: 1
                            maxLength: 4096
                        required:
                        - round
                        - digest
                      learningRateFactor:
                        type: number
                    required:
                    - round
                    - base
                  restart:
                    description: The first job's last correction, on which the names of its claims and its clients' states
                      depend.
                    type: object
                    properties:
                      number:
                        description: Number of corrections so far.
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      claims:
                        description: The last correction that has changed the size or the class of the volumes.
                        type: integer
                        minimum: 0
                        maximum: 9007199254740991
                      hasChargedLedgers:
                        description: True if an earlier start had begun round 1 with differential privacy for records.
                        type: boolean
                    required:
                    - number
                required:
                - job
              origin:
                description: Packed.
                type: object
                properties:
                  job:
                    type: string
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    minLength: 1
                    maxLength: 40
                  uid:
                    type: string
                    maxLength: 1024
                  round:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  digest:
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  path:
                    type: string
                    minLength: 1
                    maxLength: 4096
                  columns:
                    type: object
                    properties:
                      count:
                        type: integer
                        minimum: 0
                        maximum: 1073741824
                      names:
                        type: array
                        maxItems: 2000
                        items:
                          type: string
                          minLength: 1
                          maxLength: 253
                        x-kubernetes-list-type: atomic
                      label:
                        type: string
                        minLength: 1
                        maxLength: 253
                      isLabelNamed:
                        type: boolean
                      classes:
                        type: integer
                        minimum: 0
                        maximum: 1073741824
                      notes:
                        type: array
                        maxItems: 10
                        items:
                          type: string
                          maxLength: 1024
                        x-kubernetes-list-type: atomic
                required:
                - job
                - uid
                - round
                - digest
              initialDigest:
                description: Packed.
                type: string
                pattern: ^sha256:[0-9a-f]{64}$
                maxLength: 71
              survey:
                description: The survey, in which the sites summarise their tables, images or texts before round 1; unset
                  for other data.
                type: object
                properties:
                  clients:
                    description: Packed.
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  digest:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  notes:
                    description: Packed.
                    type: array
                    maxItems: 40
                    items:
                      type: string
                      maxLength: 1024
                    x-kubernetes-list-type: atomic
                  warnings:
                    description: Differences between the sites that may be mistakes.
                    type: array
                    maxItems: 40
                    items:
                      type: string
                      maxLength: 1024
                    x-kubernetes-list-type: atomic
                  dataSet:
                    description: Packed.
                    type: string
                    maxLength: 1024
                  classes:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  classNames:
                    description: Packed.
                    type: object
                    additionalProperties:
                      type: string
                      maxLength: 1024
              columns:
                description: The columns of the dataset `csv`; unset for other data.
                type: object
                properties:
                  source:
                    description: Packed.
                    type: string
                    maxLength: 1024
                  model:
                    description: Packed.
                    type: object
                    properties:
                      count:
                        type: integer
                        minimum: 0
                        maximum: 1073741824
                      names:
                        type: array
                        maxItems: 2000
                        items:
                          type: string
                          minLength: 1
                          maxLength: 253
                        x-kubernetes-list-type: atomic
                      label:
                        type: string
                        minLength: 1
                        maxLength: 253
                      isLabelNamed:
                        type: boolean
                      classes:
                        type: integer
                        minimum: 0
                        maximum: 1073741824
                      notes:
                        type: array
                        maxItems: 10
                        items:
                          type: string
                          maxLength: 1024
                        x-kubernetes-list-type: atomic
                  notes:
                    description: Packed.
                    type: array
                    maxItems: 20
                    items:
                      type: string
                      maxLength: 1024
                    x-kubernetes-list-type: atomic
                  warnings:
                    description: Files that could not be matched by name.
                    type: array
                    maxItems: 20
                    items:
                      type: string
                      maxLength: 1024
                    x-kubernetes-list-type: atomic
              keepsSealedUpdates:
                description: 'Of a masked job of releases up to 0.5: true if its clients have claims.'
                type: boolean
              secureSum:
                description: Packed.
                type: object
                properties:
                  purpose:
                    type: string
                    enum:
                    - Survey
                    - Update
                    - Evaluation
                    - Comparison
                    - InputSurvey
                    - InputComparison
                    - OutcomeComparison
                    - Screening
                    - Counts1
                    - Counts2
                    - Counts3
                    - Counts4
                    - Counts5
                    - Counts6
                    - Counts7
                    - Counts8
                    - Counts9
                    - Counts10
                  round:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                  attempt:
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  clients:
                    type: array
                    maxItems: 10000
                    items:
                      type: integer
                      minimum: 0
                      maximum: 9999
                    x-kubernetes-list-type: atomic
                  roster:
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  seal:
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  fingerprints:
                    type: string
                    maxLength: 1024
                  sealedAt:
                    type: string
                    format: date-time
                    maxLength: 64
                  others:
                    type: array
                    maxItems: 18
                    items:
                      type: object
                      properties:
                        purpose:
                          type: string
                          enum:
                          - Survey
                          - Update
                          - Evaluation
                          - Comparison
                          - InputSurvey
                          - InputComparison
                          - OutcomeComparison
                          - Screening
                          - Counts1
                          - Counts2
                          - Counts3
                          - Counts4
                          - Counts5
                          - Counts6
                          - Counts7
                          - Counts8
                          - Counts9
                          - Counts10
                        clients:
                          type: array
                          maxItems: 10000
                          items:
                            type: integer
                            minimum: 0
                            maximum: 9999
                          x-kubernetes-list-type: atomic
                        seal:
                          type: string
                          pattern: ^sha256:[0-9a-f]{64}$
                          maxLength: 71
                        fingerprints:
                          type: string
                          maxLength: 1024
                      required:
                      - purpose
                      - clients
                      - seal
                    x-kubernetes-list-type: atomic
                required:
                - purpose
                - round
              privacy:
                description: The budget of differential privacy; unset without it.
                type: object
                properties:
                  epsilon:
                    description: The largest privacy loss of any client in the committed rounds.
                    type: number
                    minimum: 0
                  isExhausted:
                    description: True if one more round could exceed maxEpsilon.
                    type: boolean
              results:
                description: 'With `spec.results`: the folder of the results, and whether they are written.'
                type: object
                properties:
                  state:
                    description: Checking (a pod tests the destination), Pending (the training has not ended), Writing or
                      Written.
                    type: string
                    enum:
                    - Checking
                    - Pending
                    - Writing
                    - Written
                  url:
                    description: The job's folder in the object store.
                    type: string
                    minLength: 1
                    maxLength: 4096
                  claimName:
                    description: The PersistentVolumeClaim.
                    type: string
                    maxLength: 1024
                  path:
                    description: The job's folder on that claim.
                    type: string
                    minLength: 1
                    maxLength: 4096
                  specDigest:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  ordinal:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 999999
                  failures:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  problem:
                    description: Cause of the last of these failures.
                    type: string
                    maxLength: 1024
                  retryAt:
                    description: Earliest start of the next pod.
                    type: string
                    format: date-time
                    maxLength: 64
                  trainingEnd:
                    description: Packed.
                    type: object
                    properties:
                      reason:
                        type: string
                        maxLength: 1024
                      message:
                        type: string
                        maxLength: 1024
                      endedAt:
                        type: string
                        format: date-time
                        maxLength: 64
                    required:
                    - reason
                    - message
                    - endedAt
                required:
                - state
              serving:
                description: The model servers; unset if none were requested.
                type: object
                properties:
                  replicas:
                    description: Requested number of model servers.
                    type: integer
                    minimum: 0
                    maximum: 100
                  service:
                    description: Name of the Service and the Deployment.
                    type: string
                    maxLength: 1024
                  model:
                    description: Packed.
                    type: object
                    properties:
                      round:
                        type: integer
                        minimum: 0
                        maximum: 1000000
                      digest:
                        type: string
                        pattern: ^sha256:[0-9a-f]{64}$
                        maxLength: 71
                      path:
                        type: string
                        minLength: 1
                        maxLength: 4096
                    required:
                    - round
                    - digest
                required:
                - replicas
                - service
              aggregator:
                description: Packed.
                type: object
                properties:
                  leader:
                    type: string
                    maxLength: 1024
                  uid:
                    type: string
                    maxLength: 1024
                  bootId:
                    type: string
                    maxLength: 1024
                  replicas:
                    type: integer
                    minimum: 0
                    maximum: 7
                  standbys:
                    type: array
                    maxItems: 6
                    items:
                      type: object
                      properties:
                        name:
                          type: string
                          maxLength: 1024
                        committed:
                          type: integer
                          minimum: -1
                          maximum: 1000000
                        silentSince:
                          type: string
                          format: date-time
                          maxLength: 64
                      required:
                      - name
                    x-kubernetes-list-type: atomic
              images:
                description: Packed.
                type: object
                properties:
                  client:
                    type: string
                    maxLength: 1024
                  clientTorch:
                    type: string
                    maxLength: 1024
                  clientTorchCpu:
                    type: string
                    maxLength: 1024
                  clientGpu:
                    type: string
                    maxLength: 1024
                  clientFakeGpu:
                    type: string
                    maxLength: 1024
                  aggregator:
                    type: string
                    maxLength: 1024
                  code:
                    type: string
                    maxLength: 1024
                  protocol:
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  earlier:
                    type: array
                    maxItems: 64
                    items:
                      type: string
                      maxLength: 1024
                    x-kubernetes-list-type: atomic
              code:
                description: 'With `spec.code`: whether the code is prepared, its bundle, and the lock of its packages.'
                type: object
                properties:
                  isPrepared:
                    description: True once the bundle of code and packages is made.
                    type: boolean
                  digest:
                    description: SHA-256 of the bundle, which every pod of the job gets.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  bytes:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  isStored:
                    description: Packed.
                    type: boolean
                  architecture:
                    description: Packed.
                    type: string
                    maxLength: 1024
                  lock:
                    description: Packed.
                    type: string
                    maxLength: 100000
                  notes:
                    description: Packed.
                    type: string
                    maxLength: 1024
                  inputsDigest:
                    description: Packed.
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                  ordinal:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 999999
                  failures:
                    description: Packed.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  reason:
                    description: Reason of the last of these failures.
                    type: string
                    maxLength: 1024
                  problem:
                    description: Its message.
                    type: string
                    maxLength: 1024
                  retryAt:
                    description: Earliest start of the next pod.
                    type: string
                    format: date-time
                    maxLength: 64
              correction:
                description: Packed.
                type: object
                properties:
                  number:
                    type: integer
                    minimum: 1
                    maximum: 9007199254740991
                  isPending:
                    type: boolean
                required:
                - number
              restart:
                description: Set if the job has started over, since it was corrected before round 1 was committed.
                type: object
                properties:
                  number:
                    description: Number of corrections so far.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  claims:
                    description: The last correction that has changed the size or the class of the volumes.
                    type: integer
                    minimum: 0
                    maximum: 9007199254740991
                  hasChargedLedgers:
                    description: True if an earlier start had begun round 1 with differential privacy for records.
                    type: boolean
                required:
                - number
              isUncorrectable:
                description: 'True if the job has no round 1 yet, but cannot start over: it has sealed a masked sum, or has
                  a result.'
                type: boolean
              edits:
                description: Packed.
                type: array
                maxItems: 512
                items:
                  type: object
                  properties:
                    round:
                      type: integer
                      minimum: 0
                      maximum: 1000000000
                    field:
                      type: string
                      minLength: 1
                      maxLength: 253
                    before:
                      type: string
                      maxLength: 1048576
                    after:
                      type: string
                      maxLength: 1048576
                  required:
                  - round
                  - field
                x-kubernetes-list-type: atomic
              keyId:
                description: Packed.
                type: string
                maxLength: 1024
              conditions:
                description: Conditions, one per type.
                type: array
                maxItems: 16
                items:
                  type: object
                  properties:
                    type:
                      description: Accepted, ClientsReady, AggregatorReady, Progressing, Suspended, Complete, Failed or GpusUsed.
                      type: string
                      pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                      minLength: 1
                      maxLength: 63
                    status:
                      description: True, False or Unknown.
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      description: Machine-readable reason in CamelCase.
                      type: string
                      maxLength: 1024
                    message:
                      description: Human-readable explanation.
                      type: string
                      maxLength: 32768
                    observedGeneration:
                      description: metadata.generation that the condition was set for.
                      type: integer
                      minimum: 0
                      maximum: 9007199254740991
                    lastTransitionTime:
                      description: Time of the last change of the status.
                      type: string
                      format: date-time
                      maxLength: 64
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
              startTime:
                description: Time at which the first round was opened.
                type: string
                format: date-time
                maxLength: 64
              releasedAt:
                description: Packed.
                type: string
                format: date-time
                maxLength: 64
              suspendedSeconds:
                description: Packed.
                type: integer
                minimum: 0
                maximum: 9007199254740991
              completionTime:
                description: Time at which the job became Complete or Failed.
                type: string
                format: date-time
                maxLength: 64
              packed:
                description: 'On a cluster: the operator''s bookkeeping and the details of rounds, as JSON in gzip and base64.
                  `fedjob describe -o json` prints the status with these fields in their places.'
                type: string
                maxLength: 3145728
        x-kubernetes-validations:
        - rule: self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
          message: must be at most 40 lower-case letters, digits and dashes, beginning with a letter and not ending with a
            dash
          reason: FieldValueInvalid
          fieldPath: .metadata.name
        - rule: '[self.?spec.?seed] == [oldSelf.?spec.?seed] || ((!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))) && !(self.?status.?restart.?hasChargedLedgers.orValue(false)
            || (oldSelf.spec.?privacy.?differential.?unit.orValue('''') == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.seed
        - rule: '[self.?spec.?model] == [oldSelf.?spec.?model] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.model
        - rule: '[self.?spec.?data] == [oldSelf.?spec.?data] || ((!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))) && !(self.?status.?restart.?hasChargedLedgers.orValue(false)
            || (oldSelf.spec.?privacy.?differential.?unit.orValue('''') == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.data
        - rule: '[self.?spec.?training.?batchSize] == [oldSelf.?spec.?training.?batchSize] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.batchSize
        - rule: '[self.?spec.?training.?optimizer] == [oldSelf.?spec.?training.?optimizer] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.optimizer
        - rule: '[self.?spec.?training.?parameters] == [oldSelf.?spec.?training.?parameters] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.parameters
        - rule: '[self.?spec.?training.?mixedPrecision] == [oldSelf.?spec.?training.?mixedPrecision] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.mixedPrecision
        - rule: '[self.?spec.?training.?gradientAccumulation] == [oldSelf.?spec.?training.?gradientAccumulation] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.gradientAccumulation
        - rule: '[self.?spec.?training.?maxGradNorm] == [oldSelf.?spec.?training.?maxGradNorm] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.maxGradNorm
        - rule: '[self.?spec.?training.?updateType] == [oldSelf.?spec.?training.?updateType] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.updateType
        - rule: '[self.?spec.?training.?localBaseline] == [oldSelf.?spec.?training.?localBaseline] || !has(self.status) ||
            (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.localBaseline
        - rule: '[self.?spec.?training.?vectorize] == [oldSelf.?spec.?training.?vectorize] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.training.vectorize
        - rule: '[self.?spec.?strategy] == [oldSelf.?spec.?strategy] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.strategy
        - rule: '[self.?spec.?roundPolicy.?clientsPerRound] == [oldSelf.?spec.?roundPolicy.?clientsPerRound] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.roundPolicy.clientsPerRound
        - rule: '[self.?spec.?roundPolicy.?overSelect] == [oldSelf.?spec.?roundPolicy.?overSelect] || !has(self.status) ||
            (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.roundPolicy.overSelect
        - rule: '[self.?spec.?roundPolicy.?minReports] == [oldSelf.?spec.?roundPolicy.?minReports] || !has(self.status) ||
            (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.roundPolicy.minReports
        - rule: '[self.?spec.?roundPolicy.?maxAttempts] == [oldSelf.?spec.?roundPolicy.?maxAttempts] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.roundPolicy.maxAttempts
        - rule: '[self.?spec.?roundPolicy.?onQuorumLoss] == [oldSelf.?spec.?roundPolicy.?onQuorumLoss] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.roundPolicy.onQuorumLoss
        - rule: '[self.?spec.?roundPolicy.?onSilence] == [oldSelf.?spec.?roundPolicy.?onSilence] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.roundPolicy.onSilence
        - rule: '[self.?spec.?minClients] == [oldSelf.?spec.?minClients] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.minClients
        - rule: '[self.?spec.?joinWaitSeconds] == [oldSelf.?spec.?joinWaitSeconds] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.joinWaitSeconds
        - rule: '[self.?spec.?lateJoiners] == [oldSelf.?spec.?lateJoiners] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.lateJoiners
        - rule: '[self.?spec.?clientPods] == [oldSelf.?spec.?clientPods] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.clientPods
        - rule: '((!has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)))
            && !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0)) > 0)))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime)) || !has(oldSelf.status)
            || self.status != oldSelf.status || !has(self.status.layout) || ((false || ((self.spec.clientGroups.map(g, g.name)
            == oldSelf.spec.clientGroups.map(g, g.name) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.name) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.name))
            && self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name) ? 0 : 1).isSorted()) && (self.spec.clientGroups.map(g,
            g.?clientsPerPod) == oldSelf.spec.clientGroups.map(g, g.?clientsPerPod) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?clientsPerPod) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?clientsPerPod)) && (self.spec.clientGroups.map(g, g.?data) == oldSelf.spec.clientGroups.map(g,
            g.?data) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?data) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?data)) && (self.spec.clientGroups.map(g, g.?volumeClaimTemplates)
            == oldSelf.spec.clientGroups.map(g, g.?volumeClaimTemplates) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?volumeClaimTemplates) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?volumeClaimTemplates)) && (self.spec.clientGroups.map(g, g.?external.?minClients) == oldSelf.spec.clientGroups.map(g,
            g.?external.?minClients) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?minClients)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?minClients))
            && (self.spec.clientGroups.map(g, g.?external.?tokenSecretRef) == oldSelf.spec.clientGroups.map(g, g.?external.?tokenSecretRef)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?tokenSecretRef)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?tokenSecretRef))
            && (self.spec.clientGroups.map(g, g.?external.?federation) == oldSelf.spec.clientGroups.map(g, g.?external.?federation)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?federation) ==
            oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?federation)) &&
            (self.spec.clientGroups.map(g, g.?external.?project) == oldSelf.spec.clientGroups.map(g, g.?external.?project)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?project) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?project)) && (self.spec.clientGroups.map(g, g.?external.?federation.hasValue()
            ? g.external.members.join('','') : '''') == oldSelf.spec.clientGroups.map(g, g.?external.?federation.hasValue()
            ? g.external.members.join('','') : '''') || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?external.?federation.hasValue() ? g.external.members.join('','') : '''') == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?federation.hasValue() ? g.external.members.join('','')
            : '''')) && (self.spec.clientGroups.map(g, [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)]) == oldSelf.spec.clientGroups.map(g,
            [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)]) || self.spec.clientGroups.all(g, !(g.?data.?partition.hasValue()
            || (!g.?data.?name.hasValue() && self.spec.?data.?partition.hasValue())) || (self.status.layout.exists(e, e.group
            == g.name) ? self.status.layout.all(e, e.group != g.name || (g.?replicas.orValue(0) <= e.count && g.?maxReplicas.orValue(0)
            <= e.count)) : g.?data.?name.hasValue())))) && (!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || oldSelf.spec.suspend || self.?status.?phase.orValue('''')
            == ''Suspended'' || self.?status.?completionTime.hasValue() || (self.spec.clientGroups.map(g, g.?image) == oldSelf.spec.clientGroups.map(g,
            g.?image) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?image) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?image)) && (self.spec.clientGroups.map(g, g.?device) == oldSelf.spec.clientGroups.map(g,
            g.?device) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?device) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?device)) && (self.spec.clientGroups.map(g, g.?gpus) == oldSelf.spec.clientGroups.map(g,
            g.?gpus) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?gpus) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?gpus)) && (self.spec.clientGroups.map(g, g.?resources) ==
            oldSelf.spec.clientGroups.map(g, g.?resources) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?resources) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name),
            g.?resources)) && (self.spec.clientGroups.map(g, g.?template) == oldSelf.spec.clientGroups.map(g, g.?template)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?template) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?template))) && (!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.spec.clientGroups.map(g, g.?trainer)
            == oldSelf.spec.clientGroups.map(g, g.?trainer) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?trainer) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name),
            g.?trainer)) && (self.spec.clientGroups.map(g, g.?torchrunProcesses) == oldSelf.spec.clientGroups.map(g, g.?torchrunProcesses)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?torchrunProcesses) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?torchrunProcesses)) && (self.spec.clientGroups.map(g, g.?nodes)
            == oldSelf.spec.clientGroups.map(g, g.?nodes) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?nodes) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?nodes))
            && (self.spec.clientGroups.map(g, g.?stateless) == oldSelf.spec.clientGroups.map(g, g.?stateless) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?stateless) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?stateless)) && (self.spec.clientGroups.map(g, g.?backoffLimit) == oldSelf.spec.clientGroups.map(g,
            g.?backoffLimit) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?backoffLimit)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?backoffLimit)) && (self.spec.clientGroups.map(g,
            g.?training.?batchSize) == oldSelf.spec.clientGroups.map(g, g.?training.?batchSize) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?training.?batchSize) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?training.?batchSize)) && (self.spec.clientGroups.map(g, g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses)
            && g.gpus > 1 ? g.gpus : 1) == oldSelf.spec.clientGroups.map(g, g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses)
            && g.gpus > 1 ? g.gpus : 1) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name),
            g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses) && g.gpus
            > 1 ? g.gpus : 1))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          messageExpression: '[(false) ? '''' : !((self.spec.clientGroups.map(g, g.name) == oldSelf.spec.clientGroups.map(g,
            g.name) || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.name) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.name)) && self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name) ? 0 : 1).isSorted()) ? ''groups can only be added at the end; to leave one out, set its replicas
            to 0'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?clientsPerPod) ==
            oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?clientsPerPod)) ? ''clientsPerPod
            of a group cannot be changed once round 1 is committed, or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?data) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?data)) ? ''data of a group cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?volumeClaimTemplates)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?volumeClaimTemplates))
            ? ''volumeClaimTemplates of a group cannot be changed once round 1 is committed, or privacy depends on it; create
            a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?minClients)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?minClients))
            ? ''external.minClients of a group cannot be changed once round 1 is committed, or privacy depends on it; create
            a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?tokenSecretRef)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?tokenSecretRef))
            ? ''external.tokenSecretRef of a group cannot be changed once round 1 is committed, or privacy depends on it;
            create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?federation)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?federation))
            ? ''external.federation of a group cannot be changed once round 1 is committed, or privacy depends on it; create
            a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?project)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?project)) ?
            ''external.project of a group cannot be changed once round 1 is committed, or privacy depends on it; create a
            new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?external.?federation.hasValue()
            ? g.external.members.join('','') : '''') == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?external.?federation.hasValue() ? g.external.members.join('','') : '''')) ? ''external.members
            cannot be changed in a federation, whose sites approve the list; start a new job'' : !(self.spec.clientGroups.map(g,
            [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)]) == oldSelf.spec.clientGroups.map(g, [g.?replicas.orValue(0),
            g.?maxReplicas.orValue(0)]) || self.spec.clientGroups.all(g, !(g.?data.?partition.hasValue() || (!g.?data.?name.hasValue()
            && self.spec.?data.?partition.hasValue())) || (self.status.layout.exists(e, e.group == g.name) ? self.status.layout.all(e,
            e.group != g.name || (g.?replicas.orValue(0) <= e.count && g.?maxReplicas.orValue(0) <= e.count)) : g.?data.?name.hasValue())))
            ? ''further clients would repartition the data; add a group whose data have their own name'' : '''', (!has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || oldSelf.spec.suspend || self.?status.?phase.orValue('''') == ''Suspended'' || self.?status.?completionTime.hasValue())
            ? '''' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?image) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?image)) ? ''image of a group cannot be changed unless the
            job is suspended, is finished, or has not committed round 1'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?device) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name),
            g.?device)) ? ''device of a group cannot be changed unless the job is suspended, is finished, or has not committed
            round 1'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?gpus) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?gpus)) ? ''gpus of a group cannot be changed unless the job
            is suspended, is finished, or has not committed round 1'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?resources) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group ==
            g.name), g.?resources)) ? ''resources of a group cannot be changed unless the job is suspended, is finished, or
            has not committed round 1'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name),
            g.?template) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?template))
            ? ''template of a group cannot be changed unless the job is suspended, is finished, or has not committed round
            1'' : '''', (!has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) &&
            !has(self.status.isUncorrectable))) ? '''' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?trainer) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?trainer))
            ? ''trainer of a group cannot be changed once round 1 is committed, or privacy depends on it; create a new job''
            : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?torchrunProcesses) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?torchrunProcesses)) ? ''torchrunProcesses of a group cannot
            be changed once round 1 is committed, or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?nodes)) ? ''nodes of a group cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?stateless)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group == g.name), g.?stateless)) ? ''stateless
            of a group cannot be changed once round 1 is committed, or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?backoffLimit) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?backoffLimit)) ? ''backoffLimit of a group cannot be changed once round 1 is committed,
            or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?training.?batchSize) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group ==
            g.name), g.?training.?batchSize)) ? ''training.batchSize of a group cannot be changed once round 1 is committed,
            or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses) && g.gpus
            > 1 ? g.gpus : 1)) ? ''gpus of a group cannot be changed, since it sets the number of ranks, and each has stored
            its own shard'' : '''', ''cannot be changed once round 1 is committed, or privacy depends on it; create a new
            job''].filter(m, m != '''')[0]'
          reason: FieldValueForbidden
          fieldPath: .spec.clientGroups
        - rule: '[self.?spec.?code.?git] == [oldSelf.?spec.?code.?git] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.git
        - rule: '[self.?spec.?code.?requirements] == [oldSelf.?spec.?code.?requirements] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.requirements
        - rule: '[self.?spec.?code.?include] == [oldSelf.?spec.?code.?include] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.include
        - rule: '[self.?spec.?code.?configMap] == [oldSelf.?spec.?code.?configMap] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.configMap
        - rule: '[self.?spec.?code.?digest] == [oldSelf.?spec.?code.?digest] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.digest
        - rule: '[self.?spec.?code.?torch] == [oldSelf.?spec.?code.?torch] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.torch
        - rule: '[self.?spec.?code.?fallback] == [oldSelf.?spec.?code.?fallback] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('''')
            == ''Failed'' || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job (the code of a
            failed job can be corrected)
          reason: FieldValueForbidden
          fieldPath: .spec.code.fallback
        - rule: '[self.?spec.?objectStore] == [oldSelf.?spec.?objectStore] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.objectStore
        - rule: '[self.?spec.?privacy] == [oldSelf.?spec.?privacy] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.privacy
        - rule: '[self.?spec.?aggregator.?replicas] == [oldSelf.?spec.?aggregator.?replicas] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.replicas
        - rule: '[self.?spec.?aggregator.?replication] == [oldSelf.?spec.?aggregator.?replication] || !has(self.status) ||
            (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.replication
        - rule: '[self.?spec.?aggregator.?storage.?size] == [oldSelf.?spec.?aggregator.?storage.?size] || ((!has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)))
            && !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0)) > 0)))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.storage.size
        - rule: '[self.?spec.?aggregator.?storage.?storageClassName] == [oldSelf.?spec.?aggregator.?storage.?storageClassName]
            || ((!has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)))
            && !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0)) > 0)))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.storage.storageClassName
        - rule: '[self.?spec.?aggregator.?storage.?claimName] == [oldSelf.?spec.?aggregator.?storage.?claimName] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.storage.claimName
        - rule: '[self.?spec.?aggregator.?storage.?continueFrom] == [oldSelf.?spec.?aggregator.?storage.?continueFrom] ||
            ((!has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)))
            && !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0)) > 0)))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.storage.continueFrom
        - rule: '[self.?spec.?aggregator.?storage.?readOnly] == [oldSelf.?spec.?aggregator.?storage.?readOnly] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.storage.readOnly
        - rule: '[self.?spec.?aggregator.?storage.?retentionPolicy] == [oldSelf.?spec.?aggregator.?storage.?retentionPolicy]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.storage.retentionPolicy
        - rule: '[self.?spec.?aggregator.?template] == [oldSelf.?spec.?aggregator.?template] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend || self.?status.?phase.orValue('''')
            == ''Suspended'' || self.?status.?completionTime.hasValue()'
          message: cannot be changed unless the job is suspended, is finished, or has not committed round 1
          reason: FieldValueForbidden
          fieldPath: .spec.aggregator.template
        - rule: '[self.?spec.?evaluation.?periodRounds] == [oldSelf.?spec.?evaluation.?periodRounds] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.periodRounds
        - rule: '[self.?spec.?evaluation.?initialModel] == [oldSelf.?spec.?evaluation.?initialModel] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.initialModel
        - rule: '[self.?spec.?evaluation.?modes] == [oldSelf.?spec.?evaluation.?modes] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.modes
        - rule: '[self.?spec.?evaluation.?data] == [oldSelf.?spec.?evaluation.?data] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime))'
          message: cannot be changed once round 1 is committed, or privacy depends on it; create a new job
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.data
        - rule: '[self.?spec.?evaluation.?gpus] == [oldSelf.?spec.?evaluation.?gpus] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend || self.?status.?phase.orValue('''')
            == ''Suspended'' || self.?status.?completionTime.hasValue()'
          message: cannot be changed unless the job is suspended, is finished, or has not committed round 1
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.gpus
        - rule: '[self.?spec.?evaluation.?resources] == [oldSelf.?spec.?evaluation.?resources] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend || self.?status.?phase.orValue('''')
            == ''Suspended'' || self.?status.?completionTime.hasValue()'
          message: cannot be changed unless the job is suspended, is finished, or has not committed round 1
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.resources
        - rule: '[self.?spec.?evaluation.?template] == [oldSelf.?spec.?evaluation.?template] || !has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''') ==
            ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend || self.?status.?phase.orValue('''')
            == ''Suspended'' || self.?status.?completionTime.hasValue()'
          message: cannot be changed unless the job is suspended, is finished, or has not committed round 1
          reason: FieldValueForbidden
          fieldPath: .spec.evaluation.template
        - rule: '[self.?spec.?managedBy] == [oldSelf.?spec.?managedBy]'
          message: cannot be changed
          reason: FieldValueForbidden
          fieldPath: .spec.managedBy
        - rule: self.spec.rounds == oldSelf.spec.rounds || self.spec.rounds >= self.?status.?rounds.?committed.orValue(0)
          message: is less than the number of committed rounds
          reason: FieldValueInvalid
          fieldPath: .spec.rounds
        - rule: self.spec.rounds <= oldSelf.spec.rounds || !((self.?status.?privacy.?isExhausted.orValue(false) && self.status.?rounds.?committed.orValue(0)
            > 0) || self.?status.?reason.orValue('') in ['Converged', 'SealBroken'])
          message: 'cannot be raised: the job has converged, has spent its privacy budget, or has a broken seal'
          reason: FieldValueForbidden
          fieldPath: .spec.rounds
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: STATE
      type: string
      jsonPath: .status.phase
      description: The state of the job in one word.
    - name: ROUNDS
      type: string
      jsonPath: .status.summary.rounds
      description: Committed and all rounds.
    - name: CLIENTS
      type: string
      jsonPath: .status.summary.clients
      description: Ready and desired clients.
    - name: METRIC
      type: string
      jsonPath: .status.summary.metric
      description: The metric of the newest evaluation, and at the end of the result.
    - name: AGE
      type: date
      jsonPath: .metadata.creationTimestamp
      description: Time since the job was created.
    - name: GPUS
      type: string
      jsonPath: .status.summary.gpus
      description: Held and requested GPUs.
      priority: 1
    - name: ATTEMPT
      type: integer
      jsonPath: .status.currentRound.attempt
      description: The attempt at the current round.
      priority: 1
    - name: REASON
      type: string
      jsonPath: .status.reason
      description: Why the job is in its state.
    - name: WAITING
      type: string
      jsonPath: .status.summary.waiting
      description: The sites that do not train, and what each waits for.
    - name: WARNINGS
      type: string
      jsonPath: .status.summary.warnings
      description: The names of the job's warnings.
