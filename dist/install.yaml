# Made from the chart by `make dist`: change the chart, not this file.
---
# Source: fedjob/templates/namespace.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
    pod-security.kubernetes.io/enforce: restricted
---
# Source: fedjob/templates/networkpolicy.yaml
# The operator accepts probes from any address, and requests for metrics from the monitoring namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fedjob-operator
  namespace: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: fedjob-operator
      app.kubernetes.io/instance: fedjob
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: health, protocol: TCP}]
  - ports: [{port: metrics, protocol: TCP}]
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
---
# Source: fedjob/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fedjob-operator
  namespace: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
# Mounted into the operator's pod by its own spec, and into no other.
automountServiceAccountToken: false
---
# Source: fedjob/templates/crd.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  labels:
    app.kubernetes.io/instance: fedjob
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: fedjob-0.7.0
  name: federatedjobs.fedjob.dev
spec:
  group: fedjob.dev
  names:
    categories:
    - all
    kind: FederatedJob
    listKind: FederatedJobList
    plural: federatedjobs
    shortNames:
    - fj
    singular: federatedjob
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The state of the job in one word.
      jsonPath: .status.phase
      name: STATE
      type: string
    - description: Committed and all rounds.
      jsonPath: .status.summary.rounds
      name: ROUNDS
      type: string
    - description: Ready and desired clients.
      jsonPath: .status.summary.clients
      name: CLIENTS
      type: string
    - description: The metric of the newest evaluation, and at the end of the result.
      jsonPath: .status.summary.metric
      name: METRIC
      type: string
    - description: Time since the job was created.
      jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    - description: Held and requested GPUs.
      jsonPath: .status.summary.gpus
      name: GPUS
      priority: 1
      type: string
    - description: The attempt at the current round.
      jsonPath: .status.currentRound.attempt
      name: ATTEMPT
      priority: 1
      type: integer
    - description: Why the job is in its state.
      jsonPath: .status.reason
      name: REASON
      type: string
    - description: The sites that do not train, and what each waits for.
      jsonPath: .status.summary.waiting
      name: WAITING
      type: string
    - description: The names of the job's warnings.
      jsonPath: .status.summary.warnings
      name: WARNINGS
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A federated training job: an aggregator, its clients, and the
          rounds they train together.'
        properties:
          apiVersion:
            description: fedjob.dev/v1alpha1.
            type: string
          kind:
            description: FederatedJob.
            type: string
          metadata:
            properties:
              name:
                type: string
            type: object
          spec:
            description: Desired state of the job. Every field can be corrected until
              round 1 is committed. Afterwards the learning rate and its schedule,
              epochs, localSteps, args, replicas and further groups can change between
              rounds; rounds, stop, deadlines and the settings of a job's end at any
              time; and images, resources and templates while the job is suspended.
            properties:
              activeDeadlineSeconds:
                description: 'Time limit of the job, in seconds after the first round
                  was opened and without the time that it is suspended; then it fails.
                  A limit that is set here also ends a job that is not accepted for
                  this long. Default: `jobs.activeDeadlineSeconds` of the Helm chart,
                  which sets no limit unless an administrator changes it.'
                maximum: 31536000
                minimum: 1
                type: integer
              aggregator:
                default:
                  replicas: 1
                  replication:
                    ack: Majority
                  storage:
                    retentionPolicy:
                      whenDeleted: Retain
                    size: 1Gi
                description: 'The program that stores the model. Default: one, with
                  1Gi of storage.'
                properties:
                  replicas:
                    default: 1
                    description: 'Number of aggregators: one leads, the others are
                      standbys. Default 1.'
                    maximum: 7
                    minimum: 1
                    type: integer
                  replication:
                    default:
                      ack: Majority
                    description: 'Replication of checkpoints to the standbys. Default:
                      a majority of the aggregators must hold each checkpoint.'
                    properties:
                      ack:
                        default: Majority
                        description: 'Aggregators that must hold a checkpoint to commit
                          it: Majority, or None (only the leader). Default Majority.'
                        enum:
                        - Majority
                        - None
                        type: string
                    type: object
                  storage:
                    default:
                      retentionPolicy:
                        whenDeleted: Retain
                      size: 1Gi
                    description: 'The volume of the checkpoints. Default: 1Gi, kept
                      when the job is deleted.'
                    properties:
                      claimName:
                        description: 'An existing PersistentVolumeClaim, instead of
                          a new one. Default: none.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      continueFrom:
                        description: 'The kept PersistentVolumeClaim of a deleted
                          job with the same spec; this job continues after its last
                          round. If that job had standbys, name any one of its claims.
                          Default: none.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      keepEveryRounds:
                        description: 'Also keep the model of every n-th round: with
                          10, those of rounds 10, 20 and so on, up to 1,000 models.
                          The volume needs room for them. Default: only the two newest
                          models and the best one.'
                        maximum: 1000000
                        minimum: 1
                        type: integer
                      readOnly:
                        description: 'With continueFrom: do not train, only serve
                          the rounds and models on the volume. Default false.'
                        type: boolean
                      retentionPolicy:
                        default:
                          whenDeleted: Retain
                        description: 'Retention of the volume. Default: Retain.'
                        properties:
                          whenDeleted:
                            default: Retain
                            description: Retain or Delete the volumes of aggregators
                              and clients when the job is deleted; before round 1
                              they are always deleted. Default Retain.
                            enum:
                            - Retain
                            - Delete
                            type: string
                        type: object
                      size:
                        default: 1Gi
                        description: Size of the volume of each aggregator. Default
                          1Gi.
                        maxLength: 32
                        minLength: 1
                        pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[kMGTPE]|[eE][-+]?[0-9]{1,2})?$
                        type: string
                      storageClassName:
                        description: 'StorageClass of the volume. Default: the cluster''s
                          default StorageClass.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .size
                      message: is not a valid size
                      reason: FieldValueInvalid
                      rule: self.size.matches('^[0-9.]*[1-9]')
                    - fieldPath: .readOnly
                      message: needs continueFrom
                      reason: FieldValueInvalid
                      rule: '!has(self.readOnly) || !self.readOnly || has(self.continueFrom)'
                    - fieldPath: .continueFrom
                      message: cannot be combined with claimName; remove that
                      reason: FieldValueForbidden
                      rule: '!has(self.continueFrom) || !has(self.claimName)'
                    - fieldPath: .storageClassName
                      message: is only for new volumes, but claimName selects an existing
                        one
                      reason: FieldValueForbidden
                      rule: '!has(self.claimName) || !has(self.storageClassName)'
                  template:
                    description: 'PodTemplateSpec, merged strategically over the generated
                      one; the container is called `aggregator`. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-validations:
                - fieldPath: .storage.claimName
                  message: is one volume, but each aggregator needs its own; remove
                    it
                  reason: FieldValueForbidden
                  rule: '!has(self.storage.claimName) || self.replicas == 1'
              clientGroups:
                description: Groups of similar clients.
                items:
                  description: A group of similar clients.
                  properties:
                    args:
                      description: 'Command-line arguments of the script in `trainer`,
                        as strings. No shell reads them, and no variable in them is
                        replaced. Default: none.'
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                    backoffLimit:
                      default: 3
                      description: How often a client's failed pod is replaced before
                        the client counts as lost. With clientPods PerRound, the limit
                        applies each time that the client is selected. Pods that are
                        ended by their node or by the cluster do not count, and the
                        count begins anew once a pod has run for 10 minutes and takes
                        part in a round. Default 3.
                      maximum: 1000
                      minimum: 0
                      type: integer
                    clientsPerPod:
                      description: Clients that share a pod, or a process of `fedjob
                        run`, and train there one after the other. Such a pod or process
                        is called a worker. The trained model does not depend on this
                        number. Default 1; `fedjob run` chooses more if the machine
                        is too small for one process per client.
                      maximum: 10000
                      minimum: 1
                      type: integer
                    data:
                      description: 'Data of this group. Default: `spec.data`.'
                      properties:
                        claimName:
                          description: 'An existing PersistentVolumeClaim with the
                            data, which pods mount read-only at `/fedjob-data`. `path`
                            and `parameters.testPath` are then relative to it. Only
                            for pods on a cluster. Default: none.'
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        maxTestSamples:
                          description: 'Maximum number of held-out examples. Default:
                            all.'
                          maximum: 9007199254740991
                          minimum: 1
                          type: integer
                        maxTrainSamples:
                          description: 'Maximum number of training examples, before
                            partitioning. Default: all.'
                          maximum: 9007199254740991
                          minimum: 1
                          type: integer
                        name:
                          description: 'Name of another dataset. Default: the dataset
                            of `spec.data`.'
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        parameters:
                          description: 'Parameters of the dataset, as far as they
                            differ from `spec.data.parameters`. Default: none.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        partition:
                          description: 'Partition of the data among the clients. Required
                            if several clients read the same data. Default: each client
                            trains on all its data.'
                          properties:
                            alpha:
                              description: 'Concentration of the Dirichlet distribution,
                                more than 0: smaller values make clients differ more.
                                Required for Dirichlet and QuantitySkew.'
                              exclusiveMinimum: true
                              maximum: 1000000
                              minimum: 0
                              type: number
                            scheme:
                              description: IID, Dirichlet (label proportions differ),
                                Shards (sorted by label, cut and dealt), ByLabel (whole
                                classes for each client), QuantitySkew (sizes differ)
                                or ByUser (whole users, named by `parameters.user`).
                              enum:
                              - IID
                              - Dirichlet
                              - Shards
                              - ByLabel
                              - QuantitySkew
                              - ByUser
                              type: string
                            shardsPerClient:
                              description: Number of shards for each client, with
                                the scheme Shards. Default 2.
                              maximum: 10000
                              minimum: 1
                              type: integer
                          required:
                          - scheme
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .alpha
                            message: is required for the schemes Dirichlet and QuantitySkew
                            reason: FieldValueRequired
                            rule: '!(self.scheme in [''Dirichlet'', ''QuantitySkew''])
                              || has(self.alpha)'
                          - fieldPath: .alpha
                            message: is only for Dirichlet and QuantitySkew
                            reason: FieldValueForbidden
                            rule: '!has(self.alpha) || self.scheme in [''Dirichlet'',
                              ''QuantitySkew'']'
                          - fieldPath: .shardsPerClient
                            message: is only for Shards
                            reason: FieldValueForbidden
                            rule: '!has(self.shardsPerClient) || self.scheme == ''Shards'''
                        path:
                          description: 'File or folder of the data in the client''s
                            file system, or its URL: `s3://`, `gs://` or `az://`.
                            Default: depends on the dataset.'
                          maxLength: 4096
                          minLength: 1
                          type: string
                      type: object
                    device:
                      default: Auto
                      description: 'Device that the clients compute on: Auto (a GPU
                        if there is one), CPU or GPU. In a pod with GPUs, Auto means
                        GPU, and CPU is for fake ones. Default Auto.'
                      enum:
                      - Auto
                      - CPU
                      - GPU
                      type: string
                    external:
                      description: 'Instead of replicas: clients that the job does
                        not start, but that run elsewhere and register themselves.
                        They are called members. Default: none.'
                      properties:
                        federation:
                          description: 'Name of a federation, whose sites approve
                            the job and take part through its hub. The job can have
                            no other external group. Default: none.'
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        members:
                          default: []
                          description: Names of the clients, each with a token of
                            its own. More can be added at the end, up to minClients.
                            Without names, all clients use one token. With `federation`,
                            the list selects sites of the federation; by default it
                            is all sites that the federation has when the job is accepted.
                          items:
                            maxLength: 40
                            minLength: 1
                            pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                            type: string
                          maxItems: 1000
                          type: array
                          x-kubernetes-list-type: set
                        minClients:
                          default: 1
                          description: Number of clients of this group. Default 1,
                            or the number of members.
                          maximum: 10000
                          minimum: 1
                          type: integer
                        project:
                          description: 'Name of a project of the federation, which
                            its sites have approved once for many jobs. The job runs
                            on the project''s sample at all its sites, and can have
                            no other group. Default: none.'
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        tokenSecretRef:
                          description: 'Secret with the token of these clients (key
                            `token`), or with a key for each member. Default: the
                            Secret `JOB-UID-KEY-registration` of the job.'
                          properties:
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              type: string
                          required:
                          - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .tokenSecretRef
                        message: is not for a federation, whose sites need no tokens;
                          remove it
                        reason: FieldValueForbidden
                        rule: '!has(self.federation) || !has(self.tokenSecretRef)'
                      - fieldPath: .minClients
                        message: is not for a federation; to go on without some sites,
                          set spec.minClients and spec.roundPolicy.minReports
                        reason: FieldValueForbidden
                        rule: '!has(self.federation) || self.minClients == 1'
                      - fieldPath: .project
                        message: needs the federation that has this project; set external.federation
                        reason: FieldValueInvalid
                        rule: '!has(self.project) || has(self.federation)'
                      - fieldPath: .members
                        message: 'names can only be added at the end: the position
                          is the client''s index'
                        reason: FieldValueInvalid
                        rule: has(self.federation) || has(oldSelf.federation) || oldSelf.members.size()
                          == 0 || (self.members.join(',') + ',').startsWith(oldSelf.members.join(',')
                          + ',')
                    gpus:
                      default: 0
                      description: 'GPUs of each pod, of the kind that the cluster
                        or site provides: by default nvidia.com/gpu. They also select
                        the image, the requests and the scratch space. In a federation:
                        the GPUs at each site, which the sites approve. Default 0.'
                      maximum: 64
                      minimum: 0
                      type: integer
                    image:
                      description: 'Container image of the clients. Default: the image
                        of the Helm chart that suits the job''s model, code and GPUs.
                        In a federation: the image of the sites'' training pods, as
                        `NAME@sha256:DIGEST`, which they approve; by default each
                        site''s own.'
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxReplicas:
                      description: 'Number of clients to partition the data for, and
                        so the upper limit for replicas if there is a partition. Default:
                        the initial replicas.'
                      maximum: 10000
                      minimum: 1
                      type: integer
                    name:
                      description: Name of the group, unique in the job.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    nodes:
                      description: Pods of each client, with `gpus` each, across which
                        torchrun runs the script in `trainer`. Default 1.
                      maximum: 64
                      minimum: 1
                      type: integer
                    replicas:
                      description: Number of clients. Required unless `external` is
                        set.
                      maximum: 10000
                      minimum: 0
                      type: integer
                    resources:
                      description: 'CPU, memory and disk space that each pod requests.
                        In a federation: those at each site, which the sites approve.
                        Default: those of the cluster or site, which follow `gpus`.'
                      properties:
                        cpu:
                          anyOf:
                          - type: integer
                          - type: string
                          description: 'Processor cores, such as 4 or 500m. Default:
                            that of the cluster or site.'
                          maxLength: 8
                          maximum: 9999
                          minimum: 1
                          pattern: ^([0-9]{1,4}(\.[0-9]{1,3})?|[0-9]{1,7}m)$
                          x-kubernetes-int-or-string: true
                        ephemeralStorage:
                          description: 'Disk space of the node, such as 50Gi. /tmp
                            and the home folder may grow to at least this size. Default:
                            none is reserved.'
                          maxLength: 15
                          pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                          type: string
                        memory:
                          description: 'Main memory, such as 16Gi. It includes /dev/shm.
                            Default: that of the cluster or site.'
                          maxLength: 15
                          pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                          type: string
                      type: object
                    stateless:
                      description: 'Declares that the trainer keeps nothing between
                        rounds, and that each worker can read the data of all clients
                        of the group. The workers then share each round''s clients
                        evenly. Default: true for built-in models, unless the template
                        has volumes or init containers, or the job ties clients to
                        their pods.'
                      type: boolean
                    template:
                      description: 'PodTemplateSpec, merged strategically over the
                        generated one; the container is called `client`. Default:
                        none.'
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    torchrunProcesses:
                      description: 'Run the script in `trainer` under torchrun, with
                        this many processes in each pod. Default: plain Python runs
                        the script; with several nodes, one process for each GPU.'
                      maximum: 64
                      minimum: 1
                      type: integer
                    trainer:
                      description: 'Your own trainer: a class as `package.module:Class`,
                        or the relative path of a training script such as `train.py`.
                        Default: the built-in one for `spec.model.name`.'
                      maxLength: 253
                      pattern: ^[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_.]*$|^([A-Za-z0-9_][-A-Za-z0-9_.]*/)*[A-Za-z0-9_][-A-Za-z0-9_.]*\.py$
                      type: string
                    training:
                      description: 'The amount of training of this group''s clients
                        in one round, so that faster clients need not wait for slower
                        ones. Default: as in `spec.training`.'
                      properties:
                        batchSize:
                          description: 'Examples per step. Default: as in `spec.training`.'
                          maximum: 10000000
                          minimum: 1
                          type: integer
                        epochs:
                          description: 'Passes over the client''s data in one round,
                            in place of localSteps. Default: as in `spec.training`.'
                          maximum: 1000000
                          minimum: 1
                          type: integer
                        localSteps:
                          description: 'Steps of the optimizer in one round, in place
                            of epochs. Default: as in `spec.training`.'
                          maximum: 1000000
                          minimum: 1
                          type: integer
                      type: object
                    volumeClaimTemplates:
                      default: []
                      description: 'PersistentVolumeClaims created for each pod and
                        kept when it restarts. Default: none.'
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 8
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .replicas
                    message: a group needs replicas, unless it is external
                    reason: FieldValueRequired
                    rule: has(self.external) || has(self.replicas)
                  - fieldPath: .replicas
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || !has(self.replicas)'
                  - fieldPath: .maxReplicas
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || !has(self.maxReplicas)'
                  - fieldPath: .clientsPerPod
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || !has(self.clientsPerPod)'
                  - fieldPath: .volumeClaimTemplates
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || self.volumeClaimTemplates.size()
                      == 0'
                  - fieldPath: .template
                    message: is not allowed for external groups
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || !has(self.template)'
                  - fieldPath: .image
                    message: is not allowed for external groups, except those of a
                      federation without a project
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || !has(self.image) || has(self.external.federation)
                      && !has(self.external.project)'
                  - fieldPath: .gpus
                    message: is not allowed for external groups, except those of a
                      federation without a project
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || self.gpus == 0 || has(self.external.federation)
                      && !has(self.external.project)'
                  - fieldPath: .resources
                    message: is not allowed for external groups, except those of a
                      federation without a project
                    reason: FieldValueForbidden
                    rule: '!has(self.external) || !has(self.resources) || has(self.external.federation)
                      && !has(self.external.project)'
                  - fieldPath: .image
                    message: must be NAME@sha256:DIGEST, since sites approve an image
                      by its digest; `docker buildx imagetools inspect NAME:TAG` shows
                      it
                    reason: FieldValueInvalid
                    rule: '!has(self.external) || !has(self.image) || !(has(self.external.federation)
                      && !has(self.external.project)) || self.image.size() <= 512
                      && self.image.matches(''^[A-Za-z0-9][-A-Za-z0-9._:/]*@sha256:[0-9a-f]{64}$'')'
                  - fieldPath: .maxReplicas
                    message: is less than replicas
                    reason: FieldValueInvalid
                    rule: has(self.external) || !has(self.replicas) || !has(self.maxReplicas)
                      || self.replicas <= self.maxReplicas
                  - fieldPath: .args
                    message: is only for a script; set trainer to one, such as train.py,
                      or remove it
                    reason: FieldValueForbidden
                    rule: '!has(self.args) || (has(self.trainer) && !self.trainer.contains('':''))'
                  - fieldPath: .torchrunProcesses
                    message: is only for a script; set trainer to one, such as train.py,
                      or remove it
                    reason: FieldValueForbidden
                    rule: '!has(self.torchrunProcesses) || (has(self.trainer) && !self.trainer.contains('':''))'
                  - fieldPath: .nodes
                    message: is only for a script; set trainer to one, such as train.py,
                      or remove it
                    reason: FieldValueForbidden
                    rule: '!has(self.nodes) || self.nodes == 1 || (has(self.trainer)
                      && !self.trainer.contains('':''))'
                  - fieldPath: .clientsPerPod
                    message: must be 1, since each client runs the script in a process
                      of its own; remove it
                    reason: FieldValueInvalid
                    rule: '!has(self.clientsPerPod) || self.clientsPerPod == 1 ||
                      !(has(self.trainer) && !self.trainer.contains('':''))'
                  - fieldPath: .training.localSteps
                    message: takes the place of epochs; remove one of them
                    reason: FieldValueInvalid
                    rule: '!has(self.training) || !has(self.training.localSteps) ||
                      !has(self.training.epochs)'
                  - fieldPath: .external
                    message: 'does not fit a stateless group, since each member has
                      its data at its own site; remove stateless: true'
                    reason: FieldValueForbidden
                    rule: '!(has(self.external)) || !(has(self.stateless) && self.stateless)'
                  - fieldPath: .trainer
                    message: 'does not fit a stateless group, since a script has one
                      client in each process; remove stateless: true'
                    reason: FieldValueForbidden
                    rule: '!((has(self.trainer) && !self.trainer.contains('':'')))
                      || !(has(self.stateless) && self.stateless)'
                  - fieldPath: .volumeClaimTemplates
                    message: 'does not fit a stateless group, since each pod has files
                      of its own; remove stateless: true'
                    reason: FieldValueForbidden
                    rule: '!(self.volumeClaimTemplates.size() > 0) || !(has(self.stateless)
                      && self.stateless)'
                maxItems: 64
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              clientPods:
                default: PerJob
                description: Lifetime of client pods. With PerJob, they run for the
                  whole job. With PerRound, a pod exists only while its client trains,
                  evaluates or answers the data check, so that other clients can use
                  its GPUs. Default PerJob.
                enum:
                - PerJob
                - PerRound
                type: string
              clientState:
                description: 'Volumes for the state of clients, such as an optimizer.
                  After an edit, existing pods and PersistentVolumeClaims stay as
                  they are. Default: volumes as large as the aggregator''s, for a
                  group with a `trainer` that is not `stateless`, and with secure
                  aggregation, `model.exclude`, `training.localBaseline` or a strategy
                  with memory.'
                properties:
                  persistent:
                    default: true
                    description: Give each client pod a PersistentVolumeClaim, which
                      follows `aggregator.storage.retentionPolicy`. False declares
                      that the clients keep nothing, and the job fails if they do.
                      Default true.
                    type: boolean
                  size:
                    default: 1Gi
                    description: Size of each volume. Allow three times the size of
                      the state of all clients in the pod. Default 1Gi.
                    maxLength: 32
                    minLength: 1
                    pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[kMGTPE]|[eE][-+]?[0-9]{1,2})?$
                    type: string
                  storageClassName:
                    description: 'StorageClass of the volumes. Default: the StorageClass
                      in `spec.aggregator.storage`.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                type: object
              code:
                description: 'Files of your trainer, and the packages that it needs.
                  Default: trainers are in the images.'
                properties:
                  configMap:
                    description: 'ConfigMap with the files as an archive, under the
                      key `code.tar.gz`; set by `fedjob submit`. Default: none.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  digest:
                    description: SHA-256 of the archive, as `sha256:HEX`. An archive
                      with another digest is refused. Required with configMap.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  fallback:
                    default: false
                    description: Use the code only if the image does not have the
                      trainer, and never for the strategy. Default false.
                    type: boolean
                  git:
                    description: 'The code in a Git repository. Default: the archive
                      in configMap.'
                    properties:
                      commit:
                        description: Full hash of the commit.
                        maxLength: 128
                        minLength: 1
                        type: string
                      path:
                        description: 'Folder in the repository that has the code.
                          Pods get only that folder, and work in it. Default: the
                          root.'
                        maxLength: 512
                        minLength: 1
                        type: string
                      secretName:
                        description: 'Secret for a private repository. For HTTPS it
                          has the keys `password`, which may be a token, and optionally
                          `username` and `ca.crt`. For SSH it has `ssh-privatekey`
                          and `known_hosts`. Trainers never see it. Default: none.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      url:
                        description: 'URL of the repository: `https://`, `http://`,
                          `git://`, `ssh://` or `USER@HOST:PATH`. With `fedjob run`
                          also `file://`.'
                        maxLength: 1024
                        minLength: 1
                        type: string
                    required:
                    - url
                    - commit
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .url
                      message: must be like https://HOST/PATH, ssh://USER@HOST/PATH
                        or USER@HOST:PATH; a user and a password for HTTPS belong
                        in the Secret that secretName names
                      reason: FieldValueInvalid
                      rule: self.url.matches(r'^(((https?|git)://|ssh://([A-Za-z0-9_][A-Za-z0-9._-]*@)?)([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:]+\])(:[0-9]+)?/[A-Za-z0-9._~%+=,@/-]*|[A-Za-z0-9_][A-Za-z0-9._-]*@[A-Za-z0-9][A-Za-z0-9._-]*:[A-Za-z0-9._~/][A-Za-z0-9._~%+=,@/-]*|file:///[^\x00-\x1f]+)$')
                    - fieldPath: .url
                      message: file:// is only for `fedjob run`; pods need the URL
                        of a server
                      reason: FieldValueForbidden
                      rule: '!self.url.startsWith(''file://'')'
                    - fieldPath: .commit
                      message: must be the full hash of a commit, since a branch or
                        tag can move; `git rev-parse HEAD` prints it
                      reason: FieldValueInvalid
                      rule: self.commit.matches('^([0-9a-f]{40}|[0-9a-f]{64})$')
                    - fieldPath: .path
                      message: must be a relative path with slashes, and without a
                        part ..
                      reason: FieldValueInvalid
                      rule: '!has(self.path) || !self.path.matches(r''^/|(^|/)[.][.](/|$)|[\x00-\x1f\\]'')'
                  groups:
                    default: []
                    description: 'Groups whose pods get the code. The evaluator and
                      the model servers get the code if the job''s first group does;
                      external clients get it only in a federation, and an archive
                      only if their group is listed. Default: all groups that run
                      a trainer or an algorithm of yours. Aggregators get the code
                      if the strategy is a `module:Class`.'
                    items:
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  include:
                    description: 'Further files for the sites of a federation, as
                      glob patterns or folders, such as `config/*.yaml`. Sites get
                      only the trainer, the modules that it imports and the requirements
                      otherwise. A file that looks like a secret needs its exact path.
                      Default: none.'
                    items:
                      maxLength: 512
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: atomic
                  requirements:
                    description: 'A file of the code that lists packages, such as
                      `requirements.txt`, `pyproject.toml` or, with extras, `pyproject.toml[train]`.
                      Pods add them to their image, in the versions of `status.code.lock`.
                      Default: none.'
                    maxLength: 512
                    minLength: 1
                    type: string
                  torch:
                    default: false
                    description: Use the Helm chart's container image with PyTorch
                      for pods that get the archive and name no image. Pods with code
                      from Git always get that image, unless they name another. Default
                      false.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: needs git, requirements or configMap
                  reason: FieldValueInvalid
                  rule: has(self.git) || has(self.requirements) || has(self.configMap)
                - fieldPath: .git
                  message: cannot be combined with configMap; remove one of them
                  reason: FieldValueForbidden
                  rule: '!has(self.git) || !has(self.configMap)'
                - fieldPath: .digest
                  message: belongs with configMap; set both or neither
                  reason: FieldValueInvalid
                  rule: has(self.configMap) == has(self.digest)
                - fieldPath: .fallback
                  message: is only for an archive without requirements; remove it
                  reason: FieldValueForbidden
                  rule: '!self.fallback || !(has(self.git) || has(self.requirements))'
                - fieldPath: .requirements
                  message: must be a relative path with slashes, and without a part
                    ..
                  reason: FieldValueInvalid
                  rule: '!has(self.requirements) || !self.requirements.matches(r''^/|(^|/)[.][.](/|$)|[\x00-\x1f\\]'')'
              commonMetadata:
                description: 'Labels and annotations of every object of the job, in
                  addition to `jobs.commonMetadata` of the Helm chart. An edit affects
                  the objects that are created afterwards. Default: none.'
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    default: {}
                    description: 'Annotations. Default: none.'
                    maxProperties: 64
                    type: object
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    default: {}
                    description: 'Labels, such as a cost centre. Default: none.'
                    maxProperties: 64
                    type: object
                type: object
              data:
                description: The data that clients train on. Required unless each
                  group has its own data or a custom trainer.
                properties:
                  claimName:
                    description: 'An existing PersistentVolumeClaim with the data,
                      which pods mount read-only at `/fedjob-data`. `path` and `parameters.testPath`
                      are then relative to it. Only for pods on a cluster. Default:
                      none.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  maxTestSamples:
                    description: 'Maximum number of held-out examples. Default: all.'
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  maxTrainSamples:
                    description: 'Maximum number of training examples, before partitioning.
                      Default: all.'
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  name:
                    description: A built-in data set (cifar10, csv, digits, images,
                      mnist, npz, synthetic-linear, synthetic-logistic, table, texts),
                      or any name if all groups have a custom trainer.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    type: string
                  parameters:
                    default: {}
                    description: 'Parameters of the dataset, such as the names of
                      arrays or columns. Default: the dataset''s defaults.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  partition:
                    description: 'Partition of the data among the clients. Required
                      if several clients read the same data. Default: each client
                      trains on all its data.'
                    properties:
                      alpha:
                        description: 'Concentration of the Dirichlet distribution,
                          more than 0: smaller values make clients differ more. Required
                          for Dirichlet and QuantitySkew.'
                        exclusiveMinimum: true
                        maximum: 1000000
                        minimum: 0
                        type: number
                      scheme:
                        description: IID, Dirichlet (label proportions differ), Shards
                          (sorted by label, cut and dealt), ByLabel (whole classes
                          for each client), QuantitySkew (sizes differ) or ByUser
                          (whole users, named by `parameters.user`).
                        enum:
                        - IID
                        - Dirichlet
                        - Shards
                        - ByLabel
                        - QuantitySkew
                        - ByUser
                        type: string
                      shardsPerClient:
                        description: Number of shards for each client, with the scheme
                          Shards. Default 2.
                        maximum: 10000
                        minimum: 1
                        type: integer
                    required:
                    - scheme
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .alpha
                      message: is required for the schemes Dirichlet and QuantitySkew
                      reason: FieldValueRequired
                      rule: '!(self.scheme in [''Dirichlet'', ''QuantitySkew'']) ||
                        has(self.alpha)'
                    - fieldPath: .alpha
                      message: is only for Dirichlet and QuantitySkew
                      reason: FieldValueForbidden
                      rule: '!has(self.alpha) || self.scheme in [''Dirichlet'', ''QuantitySkew'']'
                    - fieldPath: .shardsPerClient
                      message: is only for Shards
                      reason: FieldValueForbidden
                      rule: '!has(self.shardsPerClient) || self.scheme == ''Shards'''
                  path:
                    description: 'File or folder of the data in the client''s file
                      system, or its URL: `s3://`, `gs://` or `az://`. Default: depends
                      on the dataset.'
                    maxLength: 4096
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              evaluation:
                default:
                  deadlineSeconds: 600
                  gpus: 0
                  modes:
                  - Evaluator
                  periodRounds: 1
                description: 'Evaluation of models. Default: by an evaluator after
                  every round.'
                properties:
                  data:
                    description: 'Data of the evaluator. Default: the held-out part
                      of `spec.data`.'
                    properties:
                      claimName:
                        description: 'An existing PersistentVolumeClaim with the data,
                          which pods mount read-only at `/fedjob-data`. `path` and
                          `parameters.testPath` are then relative to it. Only for
                          pods on a cluster. Default: none.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      maxTestSamples:
                        description: 'Maximum number of held-out examples. Default:
                          all.'
                        maximum: 9007199254740991
                        minimum: 1
                        type: integer
                      maxTrainSamples:
                        description: 'Maximum number of training examples, before
                          partitioning. Default: all.'
                        maximum: 9007199254740991
                        minimum: 1
                        type: integer
                      name:
                        description: 'Name of another dataset. Default: the dataset
                          of `spec.data`.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                      parameters:
                        description: 'Parameters of the dataset, as far as they differ
                          from `spec.data.parameters`. Default: none.'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      partition:
                        description: 'Partition of the data among the clients. Required
                          if several clients read the same data. Default: each client
                          trains on all its data.'
                        properties:
                          alpha:
                            description: 'Concentration of the Dirichlet distribution,
                              more than 0: smaller values make clients differ more.
                              Required for Dirichlet and QuantitySkew.'
                            exclusiveMinimum: true
                            maximum: 1000000
                            minimum: 0
                            type: number
                          scheme:
                            description: IID, Dirichlet (label proportions differ),
                              Shards (sorted by label, cut and dealt), ByLabel (whole
                              classes for each client), QuantitySkew (sizes differ)
                              or ByUser (whole users, named by `parameters.user`).
                            enum:
                            - IID
                            - Dirichlet
                            - Shards
                            - ByLabel
                            - QuantitySkew
                            - ByUser
                            type: string
                          shardsPerClient:
                            description: Number of shards for each client, with the
                              scheme Shards. Default 2.
                            maximum: 10000
                            minimum: 1
                            type: integer
                        required:
                        - scheme
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .alpha
                          message: is required for the schemes Dirichlet and QuantitySkew
                          reason: FieldValueRequired
                          rule: '!(self.scheme in [''Dirichlet'', ''QuantitySkew''])
                            || has(self.alpha)'
                        - fieldPath: .alpha
                          message: is only for Dirichlet and QuantitySkew
                          reason: FieldValueForbidden
                          rule: '!has(self.alpha) || self.scheme in [''Dirichlet'',
                            ''QuantitySkew'']'
                        - fieldPath: .shardsPerClient
                          message: is only for Shards
                          reason: FieldValueForbidden
                          rule: '!has(self.shardsPerClient) || self.scheme == ''Shards'''
                      path:
                        description: 'File or folder of the data in the client''s
                          file system, or its URL: `s3://`, `gs://` or `az://`. Default:
                          depends on the dataset.'
                        maxLength: 4096
                        minLength: 1
                        type: string
                    type: object
                  deadlineSeconds:
                    default: 600
                    description: Time limit of an evaluation in seconds. After that,
                      training continues unless the `objective` needs the result.
                      With clientPods PerRound, clients evaluate in turns, and the
                      time starts again with each turn. Default 600.
                    maximum: 31536000
                    minimum: 1
                    type: integer
                  gpus:
                    default: 0
                    description: GPUs of the evaluator. Default 0.
                    maximum: 64
                    minimum: 0
                    type: integer
                  initialModel:
                    description: 'Also evaluate round 0, the initial model. It never
                      counts as the best, and `stop` ignores it. Default false; with
                      `rounds: 0` it is always evaluated.'
                    type: boolean
                  modes:
                    default:
                    - Evaluator
                    description: 'Evaluator (a client program with held-out data that
                      does not train), Clients (each on its own held-out data; the
                      result is the mean weighted by examples), or both: then the
                      clients'' metrics have names like `clients/accuracy`. An empty
                      list disables evaluation. Default Evaluator; if only the clients
                      have tables, or the first group has several nodes, they evaluate
                      instead.'
                    items:
                      description: Programs that evaluate committed models.
                      enum:
                      - Evaluator
                      - Clients
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-list-type: atomic
                  periodRounds:
                    default: 1
                    description: Interval of evaluations in rounds; the last round
                      is always evaluated. Default 1.
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  resources:
                    description: 'CPU, memory and disk space that the evaluator requests.
                      Default: those of the cluster, which follow `gpus`.'
                    properties:
                      cpu:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Processor cores, such as 4 or 500m. Default:
                          that of the cluster or site.'
                        maxLength: 8
                        maximum: 9999
                        minimum: 1
                        pattern: ^([0-9]{1,4}(\.[0-9]{1,3})?|[0-9]{1,7}m)$
                        x-kubernetes-int-or-string: true
                      ephemeralStorage:
                        description: 'Disk space of the node, such as 50Gi. /tmp and
                          the home folder may grow to at least this size. Default:
                          none is reserved.'
                        maxLength: 15
                        pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                        type: string
                      memory:
                        description: 'Main memory, such as 16Gi. It includes /dev/shm.
                          Default: that of the cluster or site.'
                        maxLength: 15
                        pattern: ^[0-9]{1,9}(\.[0-9]{1,3})?[MGT]i?$
                        type: string
                    type: object
                  template:
                    description: 'PodTemplateSpec, merged strategically over the generated
                      one. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-validations:
                - fieldPath: .data.partition
                  message: the evaluator's data cannot be partitioned
                  reason: FieldValueForbidden
                  rule: '!has(self.data) || !has(self.data.partition)'
                - fieldPath: .modes
                  message: has a mode more than once
                  reason: FieldValueInvalid
                  rule: self.modes.all(mode, self.modes.exists_one(other, other ==
                    mode))
              inputs:
                description: 'Files and folders that your code reads, as paths or
                  patterns from the manifest''s folder. In a local job, each process
                  works in a copy of that folder, which has only these, the Python
                  files and its data. On a cluster it has no effect and sends nothing:
                  a pod finds such files in its code, in its image or on a volume.
                  Default: none.'
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              joinWaitSeconds:
                default: 60
                description: How long the job waits for further clients before it
                  starts with at least minClients, in seconds after the first client
                  is ready. Not used with clientPods PerRound. Default 60.
                maximum: 31536000
                minimum: 0
                type: integer
              lateJoiners:
                default: Accept
                description: Accept or Refuse clients that become ready after the
                  start. Refused clients are never selected, and their pods are deleted.
                  Default Accept.
                enum:
                - Accept
                - Refuse
                type: string
              managedBy:
                description: 'Controller of the job, as in a batch Job: the operator
                  ignores jobs of other controllers, such as kueue.x-k8s.io/multikueue.
                  Default: fedjob.dev/operator.'
                maxLength: 63
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?/[-A-Za-z0-9._/]+$
                type: string
              minClients:
                description: 'Minimum number of ready clients; with fewer, the job
                  does not start, or waits. With clientPods PerRound: minimum number
                  of clients that are not lost. Default: clientsPerRound.'
                maximum: 10000
                minimum: 1
                type: integer
              model:
                description: The model to train.
                properties:
                  exclude:
                    default: []
                    description: 'Patterns of tensors that stay at each client and
                      are only trained there, such as `head.*`. Default: none.'
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  initFrom:
                    description: 'Source of the initial model. Default: the ready
                      client with the lowest index creates it from `seed`.'
                    properties:
                      claim:
                        description: A safetensors file on a volume.
                        properties:
                          name:
                            description: Name of the PersistentVolumeClaim.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            type: string
                          path:
                            description: Path of the file on the volume.
                            maxLength: 4096
                            minLength: 1
                            type: string
                        required:
                        - name
                        - path
                        type: object
                      federatedJob:
                        description: A checkpoint of another FederatedJob.
                        properties:
                          checkpoint:
                            default: Best
                            description: 'The checkpoint: Best (that job''s result:
                              the best by its objective, or without one the newest),
                              Final (the newest) or Round. Default Best.'
                            enum:
                            - Best
                            - Final
                            - Round
                            type: string
                          name:
                            description: Name of the other job.
                            maxLength: 40
                            minLength: 1
                            pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                            type: string
                          round:
                            description: Number of the round; required for checkpoint
                              Round, and only allowed there.
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .round
                          message: is required for checkpoint Round
                          reason: FieldValueRequired
                          rule: self.checkpoint != 'Round' || has(self.round)
                        - fieldPath: .round
                          message: is only for checkpoint Round
                          reason: FieldValueForbidden
                          rule: '!has(self.round) || self.checkpoint == ''Round'''
                      file:
                        description: A safetensors file in an object store (s3://,
                          gs://, az://), or, with `fedjob run`, a local file.
                        maxLength: 4096
                        minLength: 1
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: needs exactly one of federatedJob, claim and file
                      reason: FieldValueInvalid
                      rule: '[has(self.federatedJob), has(self.claim), has(self.file)].exists_one(given,
                        given)'
                    - fieldPath: .file
                      message: is only for `fedjob run`; on a cluster use federatedJob
                        or claim, or the URL of an object
                      reason: FieldValueForbidden
                      rule: '!has(self.file) || self.file.matches(''^(s3|gs|az)://'')'
                  maxBytes:
                    default: 8589934592
                    description: Maximum size of the model in bytes. Default 8589934592
                      (8 GiB).
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  name:
                    description: A built-in model (cnn, cox, image-classifier, language-model,
                      linear, logistic, mlp, none, poisson, softmax, text-classifier,
                      trees), or any name if all groups have a custom trainer.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    type: string
                  parameters:
                    default: {}
                    description: 'Parameters of the model, such as the sizes of its
                      layers. Default: the model''s defaults.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                required:
                - name
                type: object
              objectStore:
                description: 'Credentials for object stores. Default: the pod''s credentials,
                  such as its workload identity.'
                properties:
                  secretRef:
                    description: Secret whose keys become environment variables of
                      clients, evaluator and servers, such as AWS_ACCESS_KEY_ID.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              objective:
                description: 'The metric to optimize. It determines the best model,
                  which is the job''s result, and from which training restarts once
                  if it diverges. Default: the result is the newest model, and the
                  one with the lowest loss is kept too.'
                properties:
                  metric:
                    description: Name of a metric of the evaluation, such as accuracy
                      or loss.
                    maxLength: 64
                    minLength: 1
                    type: string
                  mode:
                    description: Max if higher values are better, Min if lower ones
                      are.
                    enum:
                    - Max
                    - Min
                    type: string
                required:
                - metric
                - mode
                type: object
              privacy:
                description: 'Secure aggregation and differential privacy. Default:
                  none.'
                properties:
                  columns:
                    description: 'For the dataset `table` with secureAggregation or
                      differential: the model''s input columns. They must be listed
                      here, because the sites do not disclose their columns. Default:
                      none.'
                    items:
                      description: An input column of a table.
                      properties:
                        categories:
                          description: 'The values of a categorical column. For kubectl,
                            put decimals, yes and no in quotes. Default: the column
                            is numeric.'
                          items:
                            anyOf:
                            - type: integer
                            - type: string
                            maxLength: 253
                            minLength: 1
                            x-kubernetes-int-or-string: true
                          maxItems: 1000
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                        mean:
                          description: A typical value of the column, from public
                            knowledge. It is subtracted from each value, and replaces
                            missing values. Required for numeric columns with differential
                            privacy.
                          type: number
                        name:
                          anyOf:
                          - type: integer
                          - type: string
                          description: Name of the column in the data files.
                          maxLength: 253
                          minLength: 1
                          x-kubernetes-int-or-string: true
                        scale:
                          description: A typical deviation from the mean, by which
                            the numbers are divided. Required together with mean.
                          exclusiveMinimum: true
                          maximum: 1000000000000000
                          minimum: 0
                          type: number
                      required:
                      - name
                      type: object
                    maxItems: 2000
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  differential:
                    description: 'Differential privacy. Default: none.'
                    nullable: true
                    properties:
                      clipNorm:
                        default: 1
                        description: Largest norm of an example's gradient, or of
                          a client's update. Default 1.
                        maximum: 10000
                        minimum: 1.0e-06
                        type: number
                      delta:
                        default: 1.0e-05
                        description: Probability with which epsilon may be exceeded;
                          choose it well below 1/n, where n is the number of protected
                          records or clients. Default 0.00001.
                        maximum: 0.1
                        minimum: 1.0e-30
                        type: number
                      maxEpsilon:
                        description: The privacy budget. The job completes early if
                          another round could take epsilon above this value.
                        exclusiveMinimum: true
                        maximum: 1000000
                        minimum: 0
                        type: number
                      noiseMultiplier:
                        description: Standard deviation of the noise, as a multiple
                          of clipNorm. `fedjob check` prints the value that is needed
                          to stay within maxEpsilon.
                        maximum: 1000
                        minimum: 0.1
                        type: number
                      unit:
                        description: 'The unit to protect: Record (each training example;
                          its site adds the noise) or Client (all data of a client;
                          the aggregator adds the noise).'
                        enum:
                        - Record
                        - Client
                        type: string
                    required:
                    - unit
                    - noiseMultiplier
                    - maxEpsilon
                    type: object
                  secureAggregation:
                    description: 'Secure aggregation of updates, metrics and statistics.
                      Default: the aggregator sees each update.'
                    nullable: true
                    properties:
                      minParties:
                        default: 3
                        description: Minimum number of parties with examples in a
                          sum. A party is a pod or an external client; a pod with
                          many clients (`clientsPerPod`) counts once. Default 3.
                        maximum: 100
                        minimum: 3
                        type: integer
                    type: object
                  tls:
                    description: 'Has no effect, since pods always use TLS. Default:
                      unset.'
                    type: boolean
                type: object
                x-kubernetes-validations:
                - fieldPath: .columns
                  message: are only for secureAggregation or differential
                  reason: FieldValueForbidden
                  rule: '!has(self.columns) || has(self.secureAggregation) || has(self.differential)'
              results:
                description: 'Destination of the model, its card and the report, which
                  are written before the job is Complete. Default: they stay on the
                  aggregator''s volume.'
                properties:
                  claimName:
                    description: An existing PersistentVolumeClaim in the same namespace.
                      Required without url.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  path:
                    description: 'With claimName: a folder on the volume. The job
                      writes to its own subfolder, NAME-UID. Default: the root.'
                    maxLength: 1024
                    minLength: 1
                    type: string
                  secretName:
                    description: 'With url: Secret whose keys, such as AWS_ACCESS_KEY_ID,
                      become environment variables of the pod that writes. Default:
                      that pod''s workload identity.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  template:
                    description: 'PodTemplateSpec, merged strategically over the pod
                      that writes; the container is called `results`. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  url:
                    description: A folder in an object store (s3://, gs://, az://).
                      The job writes to its own subfolder, NAME-UID. Required without
                      claimName.
                    maxLength: 1024
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: needs exactly one of url and claimName
                  reason: FieldValueInvalid
                  rule: '[has(self.url), has(self.claimName)].exists_one(given, given)'
                - fieldPath: .url
                  message: must start with s3://, gs:// or az://
                  reason: FieldValueInvalid
                  rule: '!has(self.url) || self.url.matches(''^(s3|gs|az)://'')'
                - fieldPath: .secretName
                  message: is only for url
                  reason: FieldValueForbidden
                  rule: '!has(self.secretName) || has(self.url)'
                - fieldPath: .path
                  message: is only for claimName; a url includes its folder
                  reason: FieldValueForbidden
                  rule: '!has(self.path) || has(self.claimName)'
                - fieldPath: .path
                  message: must not have a part ..
                  reason: FieldValueInvalid
                  rule: '!has(self.path) || !self.path.matches(''(^|/)[.][.](/|$)'')'
              roundPolicy:
                default:
                  deadlineSeconds: 3600
                  maxAttempts: 3
                  onQuorumLoss: Wait
                  overSelect: 0
                description: 'How many clients take part in a round, and how many
                  of them must report (send an update). Default: all clients, and
                  all must report.'
                properties:
                  clientsPerRound:
                    anyOf:
                    - type: integer
                    - type: string
                    description: 'Number of reports (updates from clients) after which
                      a round closes: a count, or a percentage of all clients, rounded
                      up. Default: all.'
                    maxLength: 4
                    maximum: 10000
                    minimum: 1
                    pattern: ^([1-9][0-9]?|100)%$
                    x-kubernetes-int-or-string: true
                  deadlineSeconds:
                    default: 3600
                    description: Time limit of an attempt in seconds, once its participants
                      are ready. Default 3600.
                    maximum: 31536000
                    minimum: 1
                    type: integer
                  maxAttempts:
                    default: 3
                    description: 'Attempts at a round or its evaluation before onQuorumLoss
                      applies. Each selects new participants, except after an exception:
                      then the same participants try again after 10 s, then 60 s.
                      Default 3.'
                    maximum: 1000
                    minimum: 1
                    type: integer
                  minReports:
                    description: 'Minimum number of reports to commit a round at its
                      deadline. Default: clientsPerRound.'
                    maximum: 10000
                    minimum: 1
                    type: integer
                  onQuorumLoss:
                    default: Wait
                    description: 'Action after maxAttempts: Wait (until enough clients
                      are back) or Fail. Default Wait.'
                    enum:
                    - Wait
                    - Fail
                    type: string
                  onSilence:
                    description: 'Action when a participant gives no sign of life:
                      Wait (until the deadline) or LeaveOut (go on without it, if
                      minReports and the sites allow that, which changes the model).
                      Default Wait.'
                    enum:
                    - Wait
                    - LeaveOut
                    type: string
                  overSelect:
                    anyOf:
                    - type: integer
                    - type: string
                    default: 0
                    description: 'Participants beyond clientsPerRound, so that a round
                      need not wait for the slowest: a count, or a percentage of clientsPerRound,
                      rounded up. Default 0.'
                    maxLength: 4
                    maximum: 10000
                    minimum: 0
                    pattern: ^([1-9][0-9]?|100)%$
                    x-kubernetes-int-or-string: true
                type: object
              rounds:
                description: Number of rounds; 0 only evaluates the initial model.
                  It cannot fall below the committed rounds. A complete job goes on
                  if it is raised.
                maximum: 1000000
                minimum: 0
                type: integer
              seed:
                default: 0
                description: 'Seed of all randomness: initial model, partition, selection,
                  training. Default 0.'
                maximum: 9007199254740991
                minimum: 0
                type: integer
              serve:
                default:
                  replicas: 0
                description: 'Model servers, which start once the job is complete.
                  Default: none.'
                properties:
                  replicas:
                    default: 0
                    description: Number of model servers, which answer `/predict`.
                      Default 0.
                    maximum: 100
                    minimum: 0
                    type: integer
                type: object
              startupDeadlineSeconds:
                default: 900
                description: Time limit for starting the job, in seconds. After that,
                  all pods are deleted, and the next attempt follows after 1, 2, 4
                  … at most 30 minutes. If a running job waits this long for missing
                  clients, it deletes the pods of the other clients, and creates them
                  again after the same time. A job whose spec or templates are refused
                  fails after this time, unless it is corrected. Default 900.
                maximum: 31536000
                minimum: 1
                type: integer
              stop:
                description: 'Conditions to stop before the last round; require an
                  objective. Default: none.'
                properties:
                  minDelta:
                    default: 0
                    description: Minimum change of the metric that counts as an improvement.
                      Default 0.
                    minimum: 0
                    type: number
                  patienceRounds:
                    description: 'Stop when the metric has not improved for this many
                      rounds. Default: never.'
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  target:
                    description: 'Stop when the objective''s metric reaches this value;
                      with `model.exclude`, not before every client has trained. Default:
                      never.'
                    type: number
                type: object
              strategy:
                default:
                  name: FedAvg
                  parameters: {}
                description: Aggregation of updates to the next model. Default FedAvg.
                properties:
                  maxExamples:
                    description: 'With weighting by examples: maximum weight of an
                      update. Default: no limit.'
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  maxWeightRatio:
                    description: 'With weighting by examples: maximum weight of an
                      update, as a multiple of the median number of examples that
                      the participants announce before a round. Not with scripts,
                      `clientPods: PerRound` or Scaffold. Default: no limit.'
                    maximum: 1000000
                    minimum: 1
                    type: number
                  name:
                    default: FedAvg
                    description: A built-in strategy (Boosting, FedAdagrad, FedAdam,
                      FedAvg, FedAvgM, FedNova, FedProx, FedYogi, Krum, Median, MultiKrum,
                      Newton, Scaffold, Study, TrimmedMean), your own strategy or
                      algorithm as `module:Class`, or an entry point of a package
                      in the images. Default FedAvg, which with the model trees means
                      Boosting.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$|^[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_.]*$
                    type: string
                  parameters:
                    default: {}
                    description: 'Parameters of the strategy. Default: the strategy''s
                      defaults.'
                    properties:
                      beta1:
                        description: Decay rate of the moving average of the updates
                          (FedAdam, FedYogi, FedAdagrad).
                        exclusiveMaximum: true
                        maximum: 1
                        minimum: 0
                        type: number
                      beta2:
                        description: Decay rate of the moving average of the squared
                          updates (FedAdam, FedYogi).
                        exclusiveMaximum: true
                        maximum: 1
                        minimum: 0
                        type: number
                      byzantine:
                        description: Number of clients per round that may send arbitrary
                          updates (Krum, MultiKrum).
                        maximum: 498
                        minimum: 0
                        type: integer
                      clipNorm:
                        description: L2 norm to which longer updates are scaled down
                          (strategies with a mean).
                        exclusiveMinimum: true
                        maximum: 1000000000000
                        minimum: 0
                        type: number
                      flowerArithmetic:
                        description: Compute as Flower's strategy does (FedAdam, FedYogi,
                          FedAdagrad, TrimmedMean, MultiKrum).
                        type: boolean
                      momentum:
                        description: Share of the last step that is added to the next
                          one (FedAvgM).
                        exclusiveMaximum: true
                        maximum: 1
                        minimum: 0
                        type: number
                      mu:
                        description: Weight of the proximal term that keeps clients
                          near the model they start from (FedProx).
                        maximum: 1000000
                        minimum: 0
                        type: number
                      nesterov:
                        description: Use Nesterov momentum, as DiLoCo does (FedAvgM).
                        type: boolean
                      omitInestimable:
                        description: Give collinear and separating columns no estimate,
                          instead of failing (Newton).
                        type: boolean
                      ridge:
                        description: Strength of the ridge penalty, which is this
                          value times half the sum of the squared coefficients of
                          the standardised inputs (Newton).
                        maximum: 1000000000000
                        minimum: 0
                        type: number
                      select:
                        description: Number of updates to average (MultiKrum).
                        maximum: 1000
                        minimum: 1
                        type: integer
                      serverLearningRate:
                        description: Step size of the aggregator (FedAvgM, FedAdam,
                          FedYogi, FedAdagrad, Scaffold).
                        exclusiveMinimum: true
                        maximum: 1000000
                        minimum: 0
                        type: number
                      tau:
                        description: Added to the square root of v_t, the second moment
                          of the updates, to limit the step size (FedAdam, FedYogi,
                          FedAdagrad).
                        exclusiveMinimum: true
                        maximum: 1000000
                        minimum: 0
                        type: number
                      trimFraction:
                        description: Share of the values to leave out at each end;
                          one half leaves the median (TrimmedMean).
                        maximum: 0.5
                        minimum: 0
                        type: number
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  traits:
                    description: 'The traits of your own algorithm. The operator needs
                      them here, because it never imports your code. `fedjob run`
                      and `fedjob submit` fill them in. Default: the traits of a strategy
                      that takes a mean, such as FedAvg.'
                    properties:
                      fitsRegression:
                        default: false
                        description: The algorithm estimates the coefficients of the
                          regression in `spec.model`. Default false.
                        type: boolean
                      growsModel:
                        description: The shapes of the model's tensors may change
                          from round to round. Default false.
                        type: boolean
                      hasQueries:
                        description: Within a round, the algorithm sends queries to
                          all sites; each query may depend on the totals of earlier
                          ones. Implies `needsAllSites`. Default false.
                        type: boolean
                      hasSiteCode:
                        default: true
                        description: Clients run a part of the algorithm. If false,
                          they send a plain update and do not need the algorithm's
                          code. Default true.
                        type: boolean
                      keepsMemory:
                        default: false
                        description: Clients keep arrays for the algorithm between
                          rounds. Default false.
                        type: boolean
                      needsAllSites:
                        default: false
                        description: Every client takes part in every step. Default
                          false.
                        type: boolean
                      needsSgd:
                        default: false
                        description: The algorithm corrects or counts the steps of
                          the local training, so the optimizer must be SGD. Default
                          false.
                        type: boolean
                      readsEachSite:
                        default: false
                        description: The algorithm reads the answers of individual
                          sites, not only their totals. Default false.
                        type: boolean
                      stopsItself:
                        default: false
                        description: The algorithm decides when it is done, and the
                          job fails if `spec.rounds` ends before that. Default false.
                        type: boolean
                      trains:
                        default: true
                        description: The algorithm calls the clients' trainers. If
                          false, it computes sums of their tables, on the CPU. Default
                          true.
                        type: boolean
                    type: object
                  weighting:
                    description: 'Weight of an update in a mean: Examples (its number
                      of training examples) or Uniform. Strategies without a mean
                      ignore it. Default Examples; Uniform with differential privacy
                      for clients. Otherwise, a training with secure aggregation has
                      to state it.'
                    enum:
                    - Examples
                    - Uniform
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .parameters.beta1
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.beta1) || !(self.name in [''FedAvg'',
                    ''FedAvgM'', ''FedNova'', ''FedProx'', ''Krum'', ''Median'', ''MultiKrum'',
                    ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                - fieldPath: .parameters.beta2
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.beta2) || !(self.name in [''FedAdagrad'',
                    ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''Krum'', ''Median'',
                    ''MultiKrum'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                - fieldPath: .parameters.byzantine
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.byzantine) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''FedYogi'', ''Median'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                - fieldPath: .parameters.byzantine
                  message: is required for this strategy
                  reason: FieldValueRequired
                  rule: has(self.parameters.byzantine) || !(self.name in ['Krum',
                    'MultiKrum'])
                - fieldPath: .parameters.clipNorm
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.clipNorm) || !(self.name in [''FedNova'',
                    ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'',
                    ''TrimmedMean''])'
                - fieldPath: .parameters.flowerArithmetic
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.flowerArithmetic) || !(self.name in
                    [''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''Krum'',
                    ''Median'', ''Newton'', ''Scaffold''])'
                - fieldPath: .parameters.momentum
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.momentum) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedNova'', ''FedProx'', ''FedYogi'',
                    ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'',
                    ''TrimmedMean''])'
                - fieldPath: .parameters.mu
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.mu) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedYogi'',
                    ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'',
                    ''TrimmedMean''])'
                - fieldPath: .parameters.mu
                  message: is required for this strategy
                  reason: FieldValueRequired
                  rule: has(self.parameters.mu) || !(self.name in ['FedProx'])
                - fieldPath: .parameters.nesterov
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.nesterov) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedNova'', ''FedProx'', ''FedYogi'',
                    ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'',
                    ''TrimmedMean''])'
                - fieldPath: .parameters.omitInestimable
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.omitInestimable) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Scaffold'',
                    ''TrimmedMean''])'
                - fieldPath: .parameters.ridge
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.ridge) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Scaffold'',
                    ''TrimmedMean''])'
                - fieldPath: .parameters.select
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.select) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''FedYogi'', ''Krum'', ''Median'', ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                - fieldPath: .parameters.serverLearningRate
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.serverLearningRate) || !(self.name in
                    [''FedAvg'', ''FedNova'', ''FedProx'', ''Krum'', ''Median'', ''MultiKrum'',
                    ''Newton'', ''TrimmedMean''])'
                - fieldPath: .parameters.tau
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.tau) || !(self.name in [''FedAvg'',
                    ''FedAvgM'', ''FedNova'', ''FedProx'', ''Krum'', ''Median'', ''MultiKrum'',
                    ''Newton'', ''Scaffold'', ''TrimmedMean''])'
                - fieldPath: .parameters.trimFraction
                  message: is not a parameter of this strategy
                  reason: FieldValueForbidden
                  rule: '!has(self.parameters.trimFraction) || !(self.name in [''FedAdagrad'',
                    ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'',
                    ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'',
                    ''Scaffold''])'
              suspend:
                default: false
                description: Delete all pods until this is false again. A round that
                  is not committed is repeated with the same participants; checkpoints
                  stay on the aggregator's volume. Default false.
                type: boolean
              training:
                default:
                  epochs: 1
                  parameters: {}
                description: 'Local training of a client in one round. Default: one
                  epoch, with the model''s optimizer and rate.'
                properties:
                  batchSize:
                    description: Examples per step. Default 32; 16 for text-classifier,
                      and 4 for language-model.
                    maximum: 10000000
                    minimum: 1
                    type: integer
                  epochs:
                    default: 1
                    description: Passes over the client's data in one round. Default
                      1.
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  gradientAccumulation:
                    description: 'With PyTorch: number of batches whose gradients
                      are accumulated for one step. Default 1.'
                    maximum: 100000
                    minimum: 1
                    type: integer
                  learningRate:
                    description: 'Learning rate, more than 0. Default with SGD: 0.1,
                      but 0.01 for linear and poisson. With other optimizers: 0.001,
                      but 0.01 for regressions and softmax. For pretrained models:
                      0.00005 (language-model: 0.00001, with lora: 0.0005, with SGD:
                      0.001), which the model''s parameter adaptRate fits to the base,
                      and the schedule Cosine.'
                    exclusiveMinimum: true
                    maximum: 1000000
                    minimum: 0
                    type: number
                  learningRateSchedule:
                    description: 'Schedule of the learning rate over the rounds. Default:
                      constant; Cosine for a pretrained model without `learningRate`.'
                    properties:
                      name:
                        description: Constant, Step (times gamma after every everyRounds
                          rounds), Exponential (times gamma after every round) or
                          Cosine (down to minLearningRate over all rounds).
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                      parameters:
                        default: {}
                        description: 'Parameters of the schedule. For Step: everyRounds,
                          gamma (default 0.1). For Exponential: gamma. For Cosine:
                          minLearningRate (default 0).'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    required:
                    - name
                    type: object
                  localBaseline:
                    description: Each client also trains a model on its data alone.
                      That model stays at the client, and the report compares it with
                      the federated model. Default false.
                    type: boolean
                  localSteps:
                    description: 'Steps of the optimizer in one round, in place of
                      epochs. The next round continues the pass over the data. Default:
                      the number of steps follows from `epochs`.'
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  maxGradNorm:
                    description: 'With PyTorch: clip the gradient of each step to
                      this Euclidean norm, more than 0. Default: no clipping.'
                    exclusiveMinimum: true
                    maximum: 1000000
                    minimum: 0
                    type: number
                  mixedPrecision:
                    description: 'With PyTorch: compute the forward passes of a training
                      in BFloat16 or Float16. Default: in the model''s type.'
                    enum:
                    - BFloat16
                    - Float16
                    type: string
                  optimizer:
                    description: The optimizer. Default SGD; Adam for pretrained models.
                    properties:
                      name:
                        default: SGD
                        description: SGD or Adam; AdamW for pretrained models and
                          `TorchTrainer`; or a name that your own trainer understands.
                          Default SGD.
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                      parameters:
                        additionalProperties:
                          type: number
                        default: {}
                        description: 'Parameters of the optimizer. For SGD: momentum,
                          weightDecay. For Adam and AdamW: beta1, beta2, epsilon,
                          weightDecay. Default momentum 0, beta1 0.9, beta2 0.999,
                          epsilon 1e-8, weightDecay 0 (for AdamW, 0.01).'
                        maxProperties: 64
                        type: object
                    type: object
                  parameters:
                    default: {}
                    description: 'Parameters of your own trainer. Default: none.'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  updateType:
                    description: 'Int8, Int4 and Int2 round the updates and the model''s
                      steps to so many bits for each weight. Float16 rounds only the
                      updates. Default: nothing is rounded.'
                    enum:
                    - Float16
                    - Int8
                    - Int4
                    - Int2
                    type: string
                  vectorize:
                    description: Train the clients that share a pod or process (`clientsPerPod`)
                      together, as one computation. The result differs only by rounding.
                      Only built-in models do so; a custom trainer keeps its ordinary
                      loop. Default false.
                    type: boolean
                type: object
              ttlSecondsAfterFinished:
                description: 'Delete the job this many seconds after it has finished.
                  Default: `jobs.ttlSecondsAfterFinished` of the Helm chart, which
                  keeps jobs unless an administrator changes it.'
                maximum: 31536000
                minimum: 0
                type: integer
            required:
            - rounds
            - model
            - clientGroups
            type: object
            x-kubernetes-validations:
            - fieldPath: .strategy.weighting
              message: under secure aggregation, unequal weights can show one party's
                update; state Uniform, or Examples to accept that
              optionalOldSelf: true
              reason: FieldValueRequired
              rule: oldSelf.hasValue() || !has(self.privacy) || !has(self.privacy.secureAggregation)
                || has(self.strategy.weighting) || self.privacy.?differential.?unit.orValue('')
                == 'Client' || self.strategy.name in ['Boosting', 'Krum', 'Median',
                'MultiKrum', 'Newton', 'Study', 'TrimmedMean'] || !(self.strategy.name
                in ['Boosting', 'FedAdagrad', 'FedAdam', 'FedAvg', 'FedAvgM', 'FedNova',
                'FedProx', 'FedYogi', 'Krum', 'Median', 'MultiKrum', 'Newton', 'Scaffold',
                'Study', 'TrimmedMean']) && !self.strategy.?traits.?trains.orValue(true)
                || self.model.name in ['trees'] && self.clientGroups.exists(g, !has(g.trainer))
            - fieldPath: .serve.replicas
              message: must be 0, since a script cannot predict; get the model with
                `fedjob model pull`
              reason: FieldValueInvalid
              rule: self.serve.replicas == 0 || self.clientGroups.size() == 0 || !(has(self.clientGroups[0].trainer)
                && !self.clientGroups[0].trainer.contains(':'))
            - fieldPath: .strategy.maxWeightRatio
              message: needs the numbers of examples before a round, which scripts
                and clientPods PerRound do not tell; use spec.strategy.maxExamples
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: 'oldSelf.hasValue() || !has(self.strategy.maxWeightRatio) || self.strategy.?weighting.orValue(self.?privacy.?differential.?unit.orValue('''')
                == ''Client'' ? ''Uniform'' : ''Examples'') != ''Examples'' || self.clientPods
                != ''PerRound'' && !self.clientGroups.exists(g, (has(g.trainer) &&
                !g.trainer.contains('':'')))'
            - fieldPath: .evaluation.modes
              message: has Evaluator, which is one pod, but would run the first group's
                script of several nodes; set it to [Clients]
              reason: FieldValueInvalid
              rule: self.clientGroups.size() == 0 || self.clientGroups[0].?nodes.orValue(1)
                == 1 || self.evaluation.modes.size() < 2 && !(has(self.evaluation.data)
                && 'Evaluator' in self.evaluation.modes)
            - fieldPath: .evaluation.modes
              message: the evaluator lacks the personal layers of model.exclude; set
                it to [Clients]
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: oldSelf.hasValue() || self.model.exclude.size() == 0 || self.evaluation.modes.size()
                < 2 && !(has(self.evaluation.data) && 'Evaluator' in self.evaluation.modes)
            - fieldPath: .serve.replicas
              message: must be 0, since servers lack the personal layers of model.exclude;
                use `fedjob model pull --client`
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: oldSelf.hasValue() && oldSelf.value().serve.replicas > 0 || self.model.exclude.size()
                == 0 || self.serve.replicas == 0
            - fieldPath: .rounds
              message: is 0, which only evaluates the initial model, but spec.evaluation.modes
                is empty; raise it
              reason: FieldValueInvalid
              rule: self.rounds > 0 || self.evaluation.modes.size() > 0
            - fieldPath: .rounds
              message: is 0, which only evaluates the initial model, but the personal
                layers of model.exclude exist only after a training; raise it
              reason: FieldValueInvalid
              rule: self.rounds > 0 || self.model.exclude.size() == 0
            - fieldPath: .evaluation.initialModel
              message: evaluates the initial model, but spec.evaluation.modes is empty;
                remove it
              reason: FieldValueInvalid
              rule: '!self.evaluation.?initialModel.orValue(false) || self.evaluation.modes.size()
                > 0'
            - fieldPath: .evaluation.initialModel
              message: evaluates the initial model, but the personal layers of model.exclude
                exist only after a training; remove it
              reason: FieldValueInvalid
              rule: '!self.evaluation.?initialModel.orValue(false) || self.model.exclude.size()
                == 0'
            - fieldPath: .aggregator.storage.keepEveryRounds
              message: would keep more than 1,000 models of spec.rounds; raise it
              reason: FieldValueInvalid
              rule: '!has(self.aggregator.storage.keepEveryRounds) || self.rounds
                / self.aggregator.storage.keepEveryRounds <= 1000'
            - fieldPath: .objective.mode
              message: selects the worst model by this metric; set spec.objective.mode
                to Max
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: oldSelf.hasValue() && has(oldSelf.value().objective) && has(self.objective)
                && oldSelf.value().objective == self.objective || !has(self.objective)
                || self.objective.mode == 'Max' || !self.objective.metric.matches('^(clients/)?((eval|val|valid|validation|test)[_/])?(accuracy|acc|auc|r2|f1|concordance|sensitivity|specificity|precision|recall|dice)$')
            - fieldPath: .objective.mode
              message: selects the worst model by this metric; set spec.objective.mode
                to Min
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: oldSelf.hasValue() && has(oldSelf.value().objective) && has(self.objective)
                && oldSelf.value().objective == self.objective || !has(self.objective)
                || self.objective.mode == 'Min' || !self.objective.metric.matches('^(clients/)?((eval|val|valid|validation|test)[_/])?(loss|mae|mse|rmse|perplexity)$')
            - fieldPath: .clientGroups
              message: a project covers only the rows of its sites; remove the other
                groups
              reason: FieldValueInvalid
              rule: self.clientGroups.size() == 1 || !self.clientGroups.exists(g,
                has(g.external) && has(g.external.project))
            - fieldPath: .clientGroups
              message: the group of a federation must be the only external one
              reason: FieldValueInvalid
              rule: '!self.clientGroups.exists(g, has(g.external) && has(g.external.federation))
                || self.clientGroups.exists_one(g, has(g.external))'
            - fieldPath: .clientPods
              message: must be PerJob with secure aggregation
              reason: FieldValueInvalid
              rule: '!has(self.privacy) || !has(self.privacy.secureAggregation) ||
                self.clientPods != ''PerRound'''
            - fieldPath: .strategy.weighting
              message: must be Uniform with differential privacy for clients
              reason: FieldValueInvalid
              rule: '!has(self.privacy) || !has(self.privacy.differential) || self.privacy.differential.unit
                != ''Client'' || self.strategy.?weighting.orValue(''Uniform'') ==
                ''Uniform'''
            - fieldPath: .strategy.parameters.byzantine
              message: 'is too high: clientsPerRound must be at least 2 * byzantine
                + 3'
              reason: FieldValueInvalid
              rule: '!(self.strategy.name in [''Krum'', ''MultiKrum'']) || !has(self.strategy.parameters.byzantine)
                || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : (has(g.replicas) ? g.replicas :
                0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound)
                == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) :
                n].all(w, w >= 2 * self.strategy.parameters.byzantine + 3))'
            - fieldPath: .strategy.parameters.byzantine
              message: 'is too high: minReports must be at least 2 * byzantine + 3'
              reason: FieldValueInvalid
              rule: '!(self.strategy.name in [''Krum'', ''MultiKrum'']) || !has(self.strategy.parameters.byzantine)
                || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || !has(self.roundPolicy.minReports)
                || self.roundPolicy.minReports >= 2 * self.strategy.parameters.byzantine
                + 3'
            - fieldPath: .roundPolicy.clientsPerRound
              message: is more than the limit of Krum and MultiKrum (1000)
              reason: FieldValueInvalid
              rule: '!(self.strategy.name in [''Krum'', ''MultiKrum'']) || !(self.clientGroups.all(g,
                has(g.external) ? (!has(g.external.federation) || g.external.members.size()
                > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : (has(g.replicas) ? g.replicas :
                0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound)
                == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) :
                n].all(w, w <= 1000))'
            - fieldPath: .clientGroups
              message: without spec.data, each group needs data.name or its own trainer
              reason: FieldValueRequired
              rule: has(self.data) || self.clientGroups.all(g, has(g.trainer) || (has(g.data)
                && has(g.data.name)))
            - fieldPath: .roundPolicy.clientsPerRound
              message: is more than the number of clients
              reason: FieldValueInvalid
              rule: '!has(self.roundPolicy.clientsPerRound) || !(self.clientGroups.all(g,
                has(g.external) ? (!has(g.external.federation) || g.external.members.size()
                > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : (has(g.replicas) ? g.replicas :
                0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound)
                == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) :
                n].all(w, w <= n))'
            - fieldPath: .roundPolicy.overSelect
              message: clientsPerRound and overSelect together are more than the number
                of clients
              reason: FieldValueInvalid
              rule: 'self.roundPolicy.overSelect == 0 || !(type(self.roundPolicy.overSelect)
                == int || self.roundPolicy.overSelect.matches(''^([1-9][0-9]?|100)%$''))
                || !(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : (has(g.replicas) ? g.replicas :
                0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound)
                == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) :
                n].all(w, w > n || w + (type(self.roundPolicy.overSelect) == int ?
                int(self.roundPolicy.overSelect) : (int(self.roundPolicy.overSelect.substring(0,
                self.roundPolicy.overSelect.size() - 1)) * w == 0 ? 1 : (int(self.roundPolicy.overSelect.substring(0,
                self.roundPolicy.overSelect.size() - 1)) * w + 99) / 100)) <= n))'
            - fieldPath: .roundPolicy.minReports
              message: is more than clientsPerRound
              reason: FieldValueInvalid
              rule: '!has(self.roundPolicy.minReports) || !(self.clientGroups.all(g,
                has(g.external) ? (!has(g.external.federation) || g.external.members.size()
                > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : (has(g.replicas) ? g.replicas :
                0)).sum()].all(n, [has(self.roundPolicy.clientsPerRound) ? (type(self.roundPolicy.clientsPerRound)
                == int ? int(self.roundPolicy.clientsPerRound) : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) :
                n].all(w, self.roundPolicy.minReports <= w))'
            - fieldPath: .roundPolicy.onSilence
              message: is LeaveOut, but the job needs all its clients; set roundPolicy.minReports
                and minClients to fewer, which a project does not allow
              reason: FieldValueInvalid
              rule: 'self.roundPolicy.?onSilence.orValue('''') != ''LeaveOut'' ||
                (!self.clientGroups.exists(g, has(g.external) && has(g.external.project))
                && (!(self.clientGroups.all(g, has(g.external) ? (!has(g.external.federation)
                || g.external.members.size() > 0) : has(g.replicas))) || (has(self.roundPolicy.clientsPerRound)
                && !(type(self.roundPolicy.clientsPerRound) == int || self.roundPolicy.clientsPerRound.matches(''^([1-9][0-9]?|100)%$'')))
                || [self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : has(g.maxReplicas) && (!has(g.replicas)
                || g.maxReplicas > g.replicas) ? g.maxReplicas : has(g.replicas) ?
                g.replicas : 0).sum()].all(n, [has(self.roundPolicy.clientsPerRound)
                ? (type(self.roundPolicy.clientsPerRound) == int ? int(self.roundPolicy.clientsPerRound)
                : (int(self.roundPolicy.clientsPerRound.substring(0, self.roundPolicy.clientsPerRound.size()
                - 1)) * n == 0 ? 1 : (int(self.roundPolicy.clientsPerRound.substring(0,
                self.roundPolicy.clientsPerRound.size() - 1)) * n + 99) / 100)) :
                n].all(w, self.roundPolicy.?minReports.orValue(w) < n && (has(self.minClients)
                ? self.minClients < n : w < n || !self.clientGroups.exists(g, has(g.external)
                && has(g.external.federation)))))))'
            - fieldPath: .minClients
              message: is more than the number of clients
              reason: FieldValueInvalid
              rule: '!has(self.minClients) || !(self.clientGroups.all(g, has(g.external)
                ? (!has(g.external.federation) || g.external.members.size() > 0) :
                has(g.replicas))) || self.minClients <= self.clientGroups.map(g, has(g.external)
                ? [g.external.minClients, g.external.members.size()].max() : (has(g.replicas)
                ? g.replicas : 0)).sum()'
            - fieldPath: .clientGroups
              message: 'have no clients: all groups have 0 replicas'
              reason: FieldValueInvalid
              rule: self.clientGroups.exists(g, has(g.external) || !has(g.replicas)
                || g.replicas > 0)
            - fieldPath: .clientGroups
              message: have too many clients in total; the limit is 10000
              reason: FieldValueInvalid
              rule: 'self.clientGroups.map(g, has(g.external) ? [g.external.minClients,
                g.external.members.size()].max() : has(g.maxReplicas) && (!has(g.replicas)
                || g.maxReplicas > g.replicas) ? g.maxReplicas : has(g.replicas) ?
                g.replicas : 0).sum() <= 10000 || !(self.clientGroups.all(g, has(g.external)
                ? (!has(g.external.federation) || g.external.members.size() > 0) :
                has(g.replicas)))'
            - fieldPath: .objective
              message: needs evaluation, but spec.evaluation.modes is empty
              reason: FieldValueInvalid
              rule: '!has(self.objective) || self.evaluation.modes.size() > 0'
            - fieldPath: .stop.target
              message: needs spec.objective, which selects the metric
              reason: FieldValueInvalid
              rule: has(self.objective) || !has(self.stop) || !has(self.stop.target)
            - fieldPath: .stop.patienceRounds
              message: needs spec.objective, which selects the metric
              reason: FieldValueInvalid
              rule: has(self.objective) || !has(self.stop) || !has(self.stop.patienceRounds)
            - fieldPath: .model.exclude
              message: 'does not fit a stateless group, since each client keeps layers
                of its own; remove stateless: true'
              reason: FieldValueForbidden
              rule: '!(self.model.exclude.size() > 0) || !(self.clientGroups.exists(g,
                has(g.stateless) && g.stateless))'
            - fieldPath: .training.localBaseline
              message: 'does not fit a stateless group, since each client keeps a
                model of its own; remove stateless: true'
              reason: FieldValueForbidden
              rule: '!(has(self.training.localBaseline) && self.training.localBaseline)
                || !(self.clientGroups.exists(g, has(g.stateless) && g.stateless))'
            - fieldPath: .clientPods
              message: 'does not fit a stateless group, since only the workers of
                selected clients exist with PerRound; remove stateless: true'
              reason: FieldValueForbidden
              rule: '!(self.clientPods == ''PerRound'') || !(self.clientGroups.exists(g,
                has(g.stateless) && g.stateless))'
            - fieldPath: .privacy.secureAggregation
              message: 'does not fit a stateless group, since each pod is a party
                with fixed clients; remove stateless: true'
              reason: FieldValueForbidden
              rule: '!(has(self.privacy) && has(self.privacy.secureAggregation)) ||
                !(self.clientGroups.exists(g, has(g.stateless) && g.stateless))'
            - fieldPath: .privacy.differential.unit
              message: 'does not fit a stateless group, since each client keeps a
                ledger of its budget with Record; remove stateless: true'
              reason: FieldValueForbidden
              rule: '!(has(self.privacy) && has(self.privacy.differential) && self.privacy.differential.unit
                == ''Record'') || !(self.clientGroups.exists(g, has(g.stateless) &&
                g.stateless))'
            - fieldPath: .clientGroups
              message: image is for training pods, but sites run this algorithm without
                one; remove it
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.image) && ((s.strategy.name in [''Boosting'', ''Newton'',
                ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'',
                ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'',
                ''TrimmedMean'']) && s.strategy.?traits.?trains.orValue(true) == false
                || s.model.name in [''trees''] && s.clientGroups.exists(g, !has(g.trainer)))
                || (s.strategy.name in [''Boosting''] || !(s.strategy.name in [''Boosting'',
                ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'',
                ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?hasQueries.orValue(false)
                == true || s.model.name in [''trees''] && s.clientGroups.exists(g,
                !has(g.trainer))))))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.image) && ((s.strategy.name in [''Boosting'', ''Newton'',
                ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'',
                ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'',
                ''TrimmedMean'']) && s.strategy.?traits.?trains.orValue(true) == false
                || s.model.name in [''trees''] && s.clientGroups.exists(g, !has(g.trainer)))
                || (s.strategy.name in [''Boosting''] || !(s.strategy.name in [''Boosting'',
                ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'',
                ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?hasQueries.orValue(false)
                == true || s.model.name in [''trees''] && s.clientGroups.exists(g,
                !has(g.trainer)))))))'
            - fieldPath: .clientGroups
              message: image is for training pods, which cannot follow spec.training.vectorize;
                remove one of them
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.image) && s.training.?vectorize.orValue(false)))) || oldSelf.hasValue()
                && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external)
                && has(f.external.federation) && (has(f.image) && s.training.?vectorize.orValue(false))))'
            - fieldPath: .clientPods
              message: cannot be PerRound with an external group; remove it
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.clientPods == ''PerRound'')) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.clientPods == ''PerRound''))'
            - fieldPath: .clientGroups
              message: data.claimName is not for a federation, whose sites have their
                own volumes; set data.name to the data set that they offer, and claimName
                only in the data of groups with pods, and in spec.evaluation.data
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (f.?data.?claimName.hasValue() || !f.?data.?name.hasValue() &&
                s.?data.?claimName.hasValue()))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (f.?data.?claimName.hasValue() || !f.?data.?name.hasValue() &&
                s.?data.?claimName.hasValue())))'
            - fieldPath: .clientGroups
              message: data.path is not for a federation, whose sites choose their
                own files; set only data.name, to the data set that they offer
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (f.?data.?path.hasValue() || !f.?data.?name.hasValue() && s.?data.?path.hasValue())))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation) && (f.?data.?path.hasValue()
                || !f.?data.?name.hasValue() && s.?data.?path.hasValue())))'
            - fieldPath: .clientGroups
              message: a job cannot choose a part of a site's files; remove partition,
                maxTrainSamples and maxTestSamples
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (!(f.?data.?name.or(s.?data.?name).orValue('''') in [''cifar10'',
                ''digits'', ''mnist'', ''synthetic-linear'', ''synthetic-logistic''])
                && (f.?data.?partition.hasValue() || !f.?data.?name.hasValue() &&
                s.?data.?partition.hasValue() || f.?data.?maxTrainSamples.hasValue()
                || !f.?data.?name.hasValue() && s.?data.?maxTrainSamples.hasValue()
                || f.?data.?maxTestSamples.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?maxTestSamples.hasValue())))) || oldSelf.hasValue() &&
                [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external)
                && has(f.external.federation) && (!(f.?data.?name.or(s.?data.?name).orValue('''')
                in [''cifar10'', ''digits'', ''mnist'', ''synthetic-linear'', ''synthetic-logistic''])
                && (f.?data.?partition.hasValue() || !f.?data.?name.hasValue() &&
                s.?data.?partition.hasValue() || f.?data.?maxTrainSamples.hasValue()
                || !f.?data.?name.hasValue() && s.?data.?maxTrainSamples.hasValue()
                || f.?data.?maxTestSamples.hasValue() || !f.?data.?name.hasValue()
                && s.?data.?maxTestSamples.hasValue()))))'
            - fieldPath: .evaluation.modes
              message: the script's args name /fedjob-data, which the evaluator lacks,
                since only the sites have the data; set it to [Clients], or set spec.evaluation.data.claimName
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.clientGroups.size() == 1 && ''Evaluator'' in s.evaluation.modes
                && !has(s.evaluation.data) && !has(s.evaluation.template) && s.clientGroups[0].?nodes.orValue(1)
                == 1 && has(s.clientGroups[0].args) && s.clientGroups[0].args.exists(a,
                a.contains(''/fedjob-data'')))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.clientGroups.size() == 1 && ''Evaluator'' in s.evaluation.modes
                && !has(s.evaluation.data) && !has(s.evaluation.template) && s.clientGroups[0].?nodes.orValue(1)
                == 1 && has(s.clientGroups[0].args) && s.clientGroups[0].args.exists(a,
                a.contains(''/fedjob-data''))))'
            - fieldPath: .model.initFrom
              message: the sites of a federation approve the digest of the initial
                model, but the operator reads no files; use federatedJob, or `fedjob
                run` with the file
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (has(s.model.initFrom) && !has(s.model.initFrom.federatedJob)))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (has(s.model.initFrom)
                && !has(s.model.initFrom.federatedJob)))'
            - fieldPath: .data.name
              message: the evaluator has no such data, only the sites have; set spec.evaluation.modes
                to [Clients], or spec.evaluation.data; [] turns evaluation off
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (s.clientGroups.size() == 1 && !has(f.trainer) && !has(f.image)
                && !f.?data.?name.hasValue() && ''Evaluator'' in s.evaluation.modes
                && !has(s.evaluation.data) && s.model.exclude.size() == 0 && !(s.model.name
                in [''none'']) && !(s.strategy.name in [''Boosting'', ''Newton'',
                ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'',
                ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'',
                ''TrimmedMean'']) && s.strategy.?traits.?trains.orValue(true) == false
                || s.model.name in [''trees''] && s.clientGroups.exists(g, !has(g.trainer)))
                && has(s.data) && (!(s.data.name in [''cifar10'', ''csv'', ''digits'',
                ''images'', ''mnist'', ''npz'', ''synthetic-linear'', ''synthetic-logistic'',
                ''table'', ''texts'']) || s.data.name == ''images'' && !(s.model.name
                in [''image-classifier'']) || s.data.name == ''texts'' && !(s.model.name
                in [''language-model'', ''text-classifier'']))))) || oldSelf.hasValue()
                && [oldSelf.value()].all(s, s.clientGroups.exists(f, has(f.external)
                && has(f.external.federation) && (s.clientGroups.size() == 1 && !has(f.trainer)
                && !has(f.image) && !f.?data.?name.hasValue() && ''Evaluator'' in
                s.evaluation.modes && !has(s.evaluation.data) && s.model.exclude.size()
                == 0 && !(s.model.name in [''none'']) && !(s.strategy.name in [''Boosting'',
                ''Newton'', ''Study''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'',
                ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'',
                ''TrimmedMean'']) && s.strategy.?traits.?trains.orValue(true) == false
                || s.model.name in [''trees''] && s.clientGroups.exists(g, !has(g.trainer)))
                && has(s.data) && (!(s.data.name in [''cifar10'', ''csv'', ''digits'',
                ''images'', ''mnist'', ''npz'', ''synthetic-linear'', ''synthetic-logistic'',
                ''table'', ''texts'']) || s.data.name == ''images'' && !(s.model.name
                in [''image-classifier'']) || s.data.name == ''texts'' && !(s.model.name
                in [''language-model'', ''text-classifier''])))))'
            - fieldPath: .code.requirements
              message: is a file of the code; set code.git too, or use `fedjob submit`
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (has(s.code) && !has(s.code.git) && !has(s.code.configMap))) ||
                oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (has(s.code) &&
                !has(s.code.git) && !has(s.code.configMap)))'
            - fieldPath: .code.groups
              message: lists a name that no group with a trainer has
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (has(s.code) && s.code.groups.exists(name, !s.clientGroups.exists(g,
                g.name == name && (has(g.trainer) || s.strategy.name.contains('':''))))))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (has(s.code) &&
                s.code.groups.exists(name, !s.clientGroups.exists(g, g.name == name
                && (has(g.trainer) || s.strategy.name.contains('':''))))))'
            - fieldPath: .code
              message: reaches no trainer; list a group with one in code.groups, or
                remove git and requirements
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (has(s.code) && (has(s.code.git) || has(s.code.requirements)) &&
                !s.strategy.name.contains('':'') && !s.clientGroups.exists(g, has(g.trainer)
                && (s.code.groups.size() > 0 ? g.name in s.code.groups : (!has(g.external)
                || has(s.code.git) || g.name == s.clientGroups[0].name && (''Evaluator''
                in s.evaluation.modes && s.clientGroups[0].?nodes.orValue(1) == 1
                || s.serve.replicas > 0)))))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (has(s.code) && (has(s.code.git) || has(s.code.requirements)) &&
                !s.strategy.name.contains('':'') && !s.clientGroups.exists(g, has(g.trainer)
                && (s.code.groups.size() > 0 ? g.name in s.code.groups : (!has(g.external)
                || has(s.code.git) || g.name == s.clientGroups[0].name && (''Evaluator''
                in s.evaluation.modes && s.clientGroups[0].?nodes.orValue(1) == 1
                || s.serve.replicas > 0))))))'
            - fieldPath: .model.exclude
              message: sites refuse personal layers under secure aggregation, since
                a server could spoil those of a site's peers; remove it
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.?privacy.?secureAggregation.hasValue() && s.model.exclude.size()
                > 0)) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue()
                && s.model.exclude.size() > 0))'
            - fieldPath: .strategy.name
              message: keeps memory at each site, which sites refuse under secure
                aggregation; use a strategy without, such as FedAvg
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.?privacy.?secureAggregation.hasValue() && (s.strategy.name in
                [''Scaffold''] || !(s.strategy.name in [''Boosting'', ''FedAdagrad'',
                ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'', ''FedProx'', ''FedYogi'',
                ''Krum'', ''Median'', ''MultiKrum'', ''Newton'', ''Scaffold'', ''Study'',
                ''TrimmedMean'']) && s.strategy.?traits.?keepsMemory.orValue(false)
                == true))) || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation)) && (s.?privacy.?secureAggregation.hasValue()
                && (s.strategy.name in [''Scaffold''] || !(s.strategy.name in [''Boosting'',
                ''FedAdagrad'', ''FedAdam'', ''FedAvg'', ''FedAvgM'', ''FedNova'',
                ''FedProx'', ''FedYogi'', ''Krum'', ''Median'', ''MultiKrum'', ''Newton'',
                ''Scaffold'', ''Study'', ''TrimmedMean'']) && s.strategy.?traits.?keepsMemory.orValue(false)
                == true)))'
            - fieldPath: .clientGroups
              message: secure aggregation needs from minParties to 100 sites; change
                external.members, or remove spec.privacy if the sites agree to do
                without it
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (s.?privacy.?secureAggregation.hasValue() && s.clientGroups.size()
                == 1 && f.external.members.size() > 0 && (f.external.members.size()
                < s.?privacy.?secureAggregation.?minParties.orValue(3) || f.external.members.size()
                > 100 && (!has(s.roundPolicy.clientsPerRound) || ''Clients'' in s.evaluation.modes)))))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation) && (s.?privacy.?secureAggregation.hasValue()
                && s.clientGroups.size() == 1 && f.external.members.size() > 0 &&
                (f.external.members.size() < s.?privacy.?secureAggregation.?minParties.orValue(3)
                || f.external.members.size() > 100 && (!has(s.roundPolicy.clientsPerRound)
                || ''Clients'' in s.evaluation.modes)))))'
            - fieldPath: .roundPolicy
              message: allows fewer sites than secure aggregation needs (minParties);
                raise minReports and clientsPerRound
              optionalOldSelf: true
              reason: FieldValueInvalid
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (s.?privacy.?secureAggregation.hasValue() && (s.roundPolicy.?minReports.orValue(100)
                < s.?privacy.?secureAggregation.?minParties.orValue(3) || has(s.roundPolicy.clientsPerRound)
                && (type(s.roundPolicy.clientsPerRound) == int || s.clientGroups.size()
                == 1 && f.external.members.size() > 0) && has(s.roundPolicy.clientsPerRound)
                && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < s.?privacy.?secureAggregation.?minParties.orValue(3) : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'')
                && (int(s.roundPolicy.clientsPerRound.substring(0, s.roundPolicy.clientsPerRound.size()
                - 1)) * f.external.members.size() + 99) / 100 < s.?privacy.?secureAggregation.?minParties.orValue(3))))))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation) && (s.?privacy.?secureAggregation.hasValue()
                && (s.roundPolicy.?minReports.orValue(100) < s.?privacy.?secureAggregation.?minParties.orValue(3)
                || has(s.roundPolicy.clientsPerRound) && (type(s.roundPolicy.clientsPerRound)
                == int || s.clientGroups.size() == 1 && f.external.members.size()
                > 0) && has(s.roundPolicy.clientsPerRound) && (type(s.roundPolicy.clientsPerRound)
                == int ? int(s.roundPolicy.clientsPerRound) < s.?privacy.?secureAggregation.?minParties.orValue(3)
                : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'') && (int(s.roundPolicy.clientsPerRound.substring(0,
                s.roundPolicy.clientsPerRound.size() - 1)) * f.external.members.size()
                + 99) / 100 < s.?privacy.?secureAggregation.?minParties.orValue(3))))))'
            - fieldPath: .training.localBaseline
              message: with secure aggregation, a group of pods has no site to show
                its own figures; remove it, or that group
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.?privacy.?secureAggregation.hasValue() && s.training.?localBaseline.orValue(false)
                && s.clientGroups.size() > 1)) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation))
                && (s.?privacy.?secureAggregation.hasValue() && s.training.?localBaseline.orValue(false)
                && s.clientGroups.size() > 1))'
            - fieldPath: .privacy.secureAggregation
              message: a project of 3 sites or more needs it; draft the job with `fedjob
                init --project`
              optionalOldSelf: true
              reason: FieldValueRequired
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.external.project) && f.external.members.size() >= 3 && !s.?privacy.?secureAggregation.hasValue())))
                || oldSelf.hasValue() && [oldSelf.value()].all(s, s.clientGroups.exists(f,
                has(f.external) && has(f.external.federation) && (has(f.external.project)
                && f.external.members.size() >= 3 && !s.?privacy.?secureAggregation.hasValue())))'
            - fieldPath: .roundPolicy
              message: a project's job needs all its sites; remove clientsPerRound
                and minReports
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.external.project) && (has(s.roundPolicy.clientsPerRound)
                && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < f.external.members.size() : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'')
                && (int(s.roundPolicy.clientsPerRound.substring(0, s.roundPolicy.clientsPerRound.size()
                - 1)) * f.external.members.size() + 99) / 100 < f.external.members.size())
                || s.roundPolicy.?minReports.orValue(f.external.members.size()) <
                f.external.members.size())))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.external.project) && (has(s.roundPolicy.clientsPerRound)
                && (type(s.roundPolicy.clientsPerRound) == int ? int(s.roundPolicy.clientsPerRound)
                < f.external.members.size() : s.roundPolicy.clientsPerRound.matches(''^[0-9]{1,3}%$'')
                && (int(s.roundPolicy.clientsPerRound.substring(0, s.roundPolicy.clientsPerRound.size()
                - 1)) * f.external.members.size() + 99) / 100 < f.external.members.size())
                || s.roundPolicy.?minReports.orValue(f.external.members.size()) <
                f.external.members.size()))))'
            - fieldPath: .minClients
              message: a project's job needs all its sites; remove it
              optionalOldSelf: true
              reason: FieldValueForbidden
              rule: '![self].all(s, s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.external.project) && s.?minClients.orValue(f.external.members.size())
                < f.external.members.size()))) || oldSelf.hasValue() && [oldSelf.value()].all(s,
                s.clientGroups.exists(f, has(f.external) && has(f.external.federation)
                && (has(f.external.project) && s.?minClients.orValue(f.external.members.size())
                < f.external.members.size())))'
          status:
            description: Observed state of the job.
            properties:
              acceptedBy:
                description: Packed.
                maxLength: 1024
                type: string
              acceptedSpec:
                description: 'On a cluster: the spec that the operator has accepted,
                  with the allowed changes since then, as JSON text.'
                maxLength: 1048576
                type: string
              aggregator:
                description: Packed.
                properties:
                  bootId:
                    maxLength: 1024
                    type: string
                  leader:
                    maxLength: 1024
                    type: string
                  replicas:
                    maximum: 7
                    minimum: 0
                    type: integer
                  standbys:
                    items:
                      properties:
                        committed:
                          maximum: 1000000
                          minimum: -1
                          type: integer
                        name:
                          maxLength: 1024
                          type: string
                        silentSince:
                          format: date-time
                          maxLength: 64
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 6
                    type: array
                    x-kubernetes-list-type: atomic
                  uid:
                    maxLength: 1024
                    type: string
                type: object
              best:
                description: The best model by the objective.
                properties:
                  digest:
                    description: Digest of its checkpoint.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  examples:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  metrics:
                    description: Packed.
                    items:
                      properties:
                        name:
                          maxLength: 64
                          minLength: 1
                          type: string
                        value:
                          type: number
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  round:
                    description: Round of the model.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  value:
                    description: Value of that metric.
                    type: number
                required:
                - round
                - value
                - digest
                type: object
              choice:
                description: Packed.
                properties:
                  answered:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  basis:
                    properties:
                      clients:
                        maximum: 9007199254740991
                        minimum: 0
                        type: integer
                      digest:
                        maxLength: 1024
                        type: string
                      metric:
                        maxLength: 1024
                        type: string
                      mode:
                        maxLength: 1024
                        type: string
                    required:
                    - digest
                    type: object
                  compared:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  isOutdated:
                    type: boolean
                  since:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  skipped:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                type: object
              clients:
                description: State of the clients.
                properties:
                  desired:
                    description: Packed.
                    maximum: 10000
                    minimum: 0
                    type: integer
                  lateIndices:
                    description: 'With lateJoiners Refuse: indices of the clients
                      that were not ready at the start, ascending.'
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  lost:
                    description: Packed.
                    maximum: 10000
                    minimum: 0
                    type: integer
                  lostIndices:
                    description: Indices of the lost clients, ascending.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  overdue:
                    description: Indices of clients that missed the last deadline.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  ready:
                    description: Packed.
                    maximum: 10000
                    minimum: 0
                    type: integer
                  replaced:
                    description: Packed.
                    items:
                      properties:
                        firstOrdinal:
                          maximum: 9007199254740991
                          minimum: 0
                          type: integer
                        generation:
                          maximum: 9007199254740991
                          minimum: 0
                          type: integer
                        index:
                          maximum: 9999
                          minimum: 0
                          type: integer
                      required:
                      - index
                      - generation
                      - firstOrdinal
                      type: object
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  silent:
                    description: Clients that give no sign of life, by index.
                    items:
                      properties:
                        client:
                          description: Index of the client.
                          maximum: 9999
                          minimum: 0
                          type: integer
                        leftOut:
                          description: True while the job goes on without it.
                          type: boolean
                        message:
                          description: The client's name, why the job does not leave
                            it out, and the remedy.
                          maxLength: 512
                          type: string
                        run:
                          description: Fingerprint of its process.
                          maxLength: 16
                          type: string
                        since:
                          description: Time of its last sign of life.
                          format: date-time
                          maxLength: 64
                          type: string
                      required:
                      - client
                      - since
                      type: object
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              code:
                description: 'With `spec.code`: whether the code is prepared, its
                  bundle, and the lock of its packages.'
                properties:
                  architecture:
                    description: Packed.
                    maxLength: 1024
                    type: string
                  bytes:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  digest:
                    description: SHA-256 of the bundle, which every pod of the job
                      gets.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  failures:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  inputsDigest:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  isPrepared:
                    description: True once the bundle of code and packages is made.
                    type: boolean
                  isStored:
                    description: Packed.
                    type: boolean
                  lock:
                    description: Packed.
                    maxLength: 100000
                    type: string
                  notes:
                    description: Packed.
                    maxLength: 1024
                    type: string
                  ordinal:
                    description: Packed.
                    maximum: 999999
                    minimum: 0
                    type: integer
                  problem:
                    description: Its message.
                    maxLength: 1024
                    type: string
                  reason:
                    description: Reason of the last of these failures.
                    maxLength: 1024
                    type: string
                  retryAt:
                    description: Earliest start of the next pod.
                    format: date-time
                    maxLength: 64
                    type: string
                type: object
              columns:
                description: The columns of the dataset `csv`; unset for other data.
                properties:
                  model:
                    description: Packed.
                    properties:
                      classes:
                        maximum: 1073741824
                        minimum: 0
                        type: integer
                      count:
                        maximum: 1073741824
                        minimum: 0
                        type: integer
                      isLabelNamed:
                        type: boolean
                      label:
                        maxLength: 253
                        minLength: 1
                        type: string
                      names:
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 2000
                        type: array
                        x-kubernetes-list-type: atomic
                      notes:
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 10
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  notes:
                    description: Packed.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 20
                    type: array
                    x-kubernetes-list-type: atomic
                  source:
                    description: Packed.
                    maxLength: 1024
                    type: string
                  warnings:
                    description: Files that could not be matched by name.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 20
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              completionTime:
                description: Time at which the job became Complete or Failed.
                format: date-time
                maxLength: 64
                type: string
              conditions:
                description: Conditions, one per type.
                items:
                  properties:
                    lastTransitionTime:
                      description: Time of the last change of the status.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: metadata.generation that the condition was set
                        for.
                      maximum: 9007199254740991
                      minimum: 0
                      type: integer
                    reason:
                      description: Machine-readable reason in CamelCase.
                      maxLength: 1024
                      type: string
                    status:
                      description: True, False or Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Accepted, ClientsReady, AggregatorReady, Progressing,
                        Suspended, Complete, Failed or GpusUsed.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              correction:
                description: Packed.
                properties:
                  isPending:
                    type: boolean
                  number:
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                required:
                - number
                type: object
              currentRound:
                description: The current round.
                properties:
                  attempt:
                    description: Number of the attempt.
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  bootId:
                    description: Packed.
                    maxLength: 1024
                    type: string
                  deadline:
                    description: Packed.
                    format: date-time
                    maxLength: 64
                    type: string
                  guests:
                    description: Packed.
                    items:
                      properties:
                        clients:
                          items:
                            maximum: 9999
                            minimum: 0
                            type: integer
                          maxItems: 10000
                          type: array
                          x-kubernetes-list-type: atomic
                        worker:
                          maximum: 9999
                          minimum: 0
                          type: integer
                      required:
                      - worker
                      - clients
                      type: object
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  maxWeight:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  number:
                    description: Number of the round.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  progress:
                    description: Packed.
                    properties:
                      clients:
                        items:
                          properties:
                            client:
                              maximum: 9999
                              minimum: 0
                              type: integer
                            device:
                              maxLength: 1024
                              type: string
                            epoch:
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            epochs:
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            loss:
                              type: number
                            state:
                              maxLength: 1024
                              type: string
                            step:
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            steps:
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            transfer:
                              properties:
                                bytes:
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                                bytesPerSecond:
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                                direction:
                                  maxLength: 1024
                                  type: string
                                retries:
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                                stalledSince:
                                  format: date-time
                                  maxLength: 64
                                  type: string
                                totalBytes:
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                              required:
                              - direction
                              - bytes
                              type: object
                          required:
                          - client
                          - state
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      observedAt:
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - observedAt
                    type: object
                  reevaluation:
                    description: Packed.
                    properties:
                      repeats:
                        maximum: 9007199254740991
                        minimum: 1
                        type: integer
                      startedAt:
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - repeats
                    - startedAt
                    type: object
                  repeats:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  reported:
                    description: Packed.
                    maximum: 10000
                    minimum: 0
                    type: integer
                  resample:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  selected:
                    description: Packed.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  startedAt:
                    description: Packed.
                    format: date-time
                    maxLength: 64
                    type: string
                  state:
                    description: Provisioning (participants are starting), Open (they
                      train) or Evaluating.
                    enum:
                    - Provisioning
                    - Open
                    - Evaluating
                    type: string
                  turns:
                    description: Packed.
                    properties:
                      pending:
                        maximum: 10000
                        minimum: 0
                        type: integer
                      since:
                        format: date-time
                        maxLength: 64
                        type: string
                      skipped:
                        items:
                          maximum: 9999
                          minimum: 0
                          type: integer
                        maxItems: 10000
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - since
                    type: object
                  wereSilent:
                    description: Packed.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - number
                type: object
              divergence:
                description: Packed.
                properties:
                  firstLoss:
                    type: number
                  lastLoss:
                    type: number
                  lowestLoss:
                    type: number
                  metric:
                    maxLength: 1024
                    type: string
                  recovery:
                    properties:
                      base:
                        properties:
                          digest:
                            maxLength: 71
                            pattern: ^sha256:[0-9a-f]{64}$
                            type: string
                          path:
                            maxLength: 4096
                            minLength: 1
                            type: string
                          round:
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - round
                        - digest
                        type: object
                      learningRateFactor:
                        type: number
                      round:
                        maximum: 1000000
                        minimum: 0
                        type: integer
                    required:
                    - round
                    - base
                    type: object
                  rounds:
                    maximum: 10000
                    minimum: 0
                    type: integer
                type: object
              edits:
                description: Packed.
                items:
                  properties:
                    after:
                      maxLength: 1048576
                      type: string
                    before:
                      maxLength: 1048576
                      type: string
                    field:
                      maxLength: 253
                      minLength: 1
                      type: string
                    round:
                      maximum: 1000000000
                      minimum: 0
                      type: integer
                  required:
                  - round
                  - field
                  type: object
                maxItems: 512
                type: array
                x-kubernetes-list-type: atomic
              endedPods:
                description: Failed pods that are deleted to free their resources.
                items:
                  properties:
                    container:
                      description: Name of the sidecar that failed; unset if the client
                        did.
                      maxLength: 1024
                      type: string
                    endedAt:
                      description: Time of the failure.
                      format: date-time
                      maxLength: 64
                      type: string
                    index:
                      description: Index of the client; 0 for the evaluator.
                      maximum: 9999
                      minimum: 0
                      type: integer
                    isDisruption:
                      description: True if the cluster has ended the pod.
                      type: boolean
                    log:
                      description: End of the failed container's log; only for the
                        three latest failed pods.
                      maxLength: 16384
                      type: string
                    message:
                      description: Human-readable explanation.
                      maxLength: 1024
                      type: string
                    node:
                      description: Number of the client's further node that failed.
                      maximum: 63
                      minimum: 1
                      type: integer
                    ordinal:
                      description: Last number of the pod's name.
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    reason:
                      description: Machine-readable reason in CamelCase.
                      maxLength: 1024
                      type: string
                    role:
                      description: Role of the pod.
                      enum:
                      - client
                      - evaluator
                      type: string
                    uid:
                      description: Unique id of the program that ran in the pod.
                      maxLength: 1024
                      type: string
                  required:
                  - role
                  - index
                  - ordinal
                  - uid
                  - endedAt
                  - reason
                  - message
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
              extendedAfter:
                description: Packed.
                maximum: 1000000
                minimum: 0
                type: integer
              failedAttempts:
                description: Packed.
                maximum: 9007199254740991
                minimum: 0
                type: integer
              failedRound:
                description: The round in which the job has failed.
                properties:
                  attempt:
                    description: Number of the attempt.
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  bootId:
                    description: Id of the aggregator's current process; after a restart,
                      a new attempt begins.
                    maxLength: 1024
                    type: string
                  deadline:
                    description: Deadline of this attempt; unset while participants
                      are starting.
                    format: date-time
                    maxLength: 64
                    type: string
                  guests:
                    description: 'In stateless groups: the participants that train
                      at another worker than their own.'
                    items:
                      properties:
                        clients:
                          description: Indices of the participants, ascending.
                          items:
                            maximum: 9999
                            minimum: 0
                            type: integer
                          maxItems: 10000
                          type: array
                          x-kubernetes-list-type: atomic
                        worker:
                          description: Index of the worker's first client.
                          maximum: 9999
                          minimum: 0
                          type: integer
                      required:
                      - worker
                      - clients
                      type: object
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  maxWeight:
                    description: Maximum weight of an update in examples; unset if
                      there is no limit.
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  number:
                    description: Number of the round.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  progress:
                    description: Each client's device, step, loss and transfer, once
                      the attempt has lasted 30 seconds.
                    properties:
                      clients:
                        description: '32 of them: those with a stalled upload, then
                          the first by index.'
                        items:
                          properties:
                            client:
                              description: Index of the client.
                              maximum: 9999
                              minimum: 0
                              type: integer
                            device:
                              description: cpu or gpu.
                              maxLength: 1024
                              type: string
                            epoch:
                              description: Finished epochs of this round.
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            epochs:
                              description: Planned epochs of this round.
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            loss:
                              description: A recent training loss; unset also if it
                                is not finite.
                              type: number
                            state:
                              description: Fetching (the model), Training or Uploading.
                              maxLength: 1024
                              type: string
                            step:
                              description: Steps of the optimizer in this round so
                                far.
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            steps:
                              description: Planned steps of this round.
                              maximum: 9007199254740991
                              minimum: 0
                              type: integer
                            transfer:
                              description: While it fetches or uploads a large model.
                              properties:
                                bytes:
                                  description: Bytes that have arrived.
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                                bytesPerSecond:
                                  description: Mean rate until the last progress.
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                                direction:
                                  description: Download or Upload.
                                  maxLength: 1024
                                  type: string
                                retries:
                                  description: Number of its requests that have failed.
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                                stalledSince:
                                  description: Time of the last progress, if there
                                    has been none for a minute.
                                  format: date-time
                                  maxLength: 64
                                  type: string
                                totalBytes:
                                  description: Bytes of the whole transfer, once they
                                    are known.
                                  maximum: 9007199254740991
                                  minimum: 0
                                  type: integer
                              required:
                              - direction
                              - bytes
                              type: object
                          required:
                          - client
                          - state
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      observedAt:
                        description: Time of the figures.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - observedAt
                    type: object
                  reevaluation:
                    description: Set once the round's evaluation has failed and is
                      repeated.
                    properties:
                      repeats:
                        description: Number of earlier attempts, which maxAttempts
                          limits.
                        maximum: 9007199254740991
                        minimum: 1
                        type: integer
                      startedAt:
                        description: Start of this attempt.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - repeats
                    - startedAt
                    type: object
                  repeats:
                    description: Number of repetitions with the same participants
                      because a trainer or its data failed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  reported:
                    description: Number of verified reports.
                    maximum: 10000
                    minimum: 0
                    type: integer
                  resample:
                    description: Number of earlier selections of participants for
                      this round.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  selected:
                    description: Indices of the participants, ascending.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  startedAt:
                    description: Start of this attempt.
                    format: date-time
                    maxLength: 64
                    type: string
                  state:
                    description: Provisioning (participants are starting), Open (they
                      train) or Evaluating.
                    enum:
                    - Provisioning
                    - Open
                    - Evaluating
                    type: string
                  turns:
                    description: 'With clientPods PerRound: the progress of the survey,
                      or of the evaluation by clients.'
                    properties:
                      pending:
                        description: Number of clients that are taking their turn
                          or waiting for it.
                        maximum: 10000
                        minimum: 0
                        type: integer
                      since:
                        description: Time at which that number changed last.
                        format: date-time
                        maxLength: 64
                        type: string
                      skipped:
                        description: Indices of the clients that did not start or
                          answer in time, ascending.
                        items:
                          maximum: 9999
                          minimum: 0
                          type: integer
                        maxItems: 10000
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - since
                    type: object
                  wereSilent:
                    description: Indices of the pods and external clients that have
                      been silent during this round, ascending.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - number
                type: object
              federation:
                description: 'With `external.federation`: the sites, and whether each
                  has approved the job.'
                properties:
                  admittedAt:
                    description: Packed.
                    format: date-time
                    maxLength: 64
                    type: string
                  analysis:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  approvalDigest:
                    description: Digest of that analysis without the job's name and
                      id.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  approvedRounds:
                    description: Packed.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  code:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  continuedAt:
                    description: Packed.
                    format: date-time
                    maxLength: 64
                    type: string
                  hasReport:
                    description: Packed.
                    type: boolean
                  heldUpSince:
                    description: The same while the round or its evaluation needs
                      a site whose training pod waits.
                    format: date-time
                    maxLength: 64
                    type: string
                  initFrom:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  isPublished:
                    description: Packed.
                    type: boolean
                  keys:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  message:
                    description: 'For a finished job: why the sites lack results.'
                    maxLength: 1024
                    type: string
                  name:
                    description: Packed.
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  sites:
                    description: The sites in the order of their indices, fixed when
                      the job is accepted.
                    items:
                      properties:
                        message:
                          description: The site's reason for a rejection or a refusal;
                            only for the first 10 sites.
                          maxLength: 1024
                          type: string
                        name:
                          description: Name of the site.
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        verdict:
                          description: NotJoined, Unanswered, AwaitingApproval, AwaitingKeys,
                            Approved, Rejected (by a person), Refused (by its policy)
                            or Removed.
                          maxLength: 1024
                          type: string
                        waitsFor:
                          description: 'Why the site does not train: Joining, Connection,
                            Answer, Approval, Keys, Policy or OtherJobs; for its training
                            pod: Queue, Gpu, Node, Image, Start, or Pod for any other
                            cause.'
                          maxLength: 1024
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 1000
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  waitingSince:
                    description: Set while a job that has started waits for sites.
                    format: date-time
                    maxLength: 64
                    type: string
                type: object
              givingWay:
                description: Set once the job has taken part in a trial, in which
                  jobs that lack GPUs give way to one of them.
                properties:
                  continuedAt:
                    description: Packed.
                    format: date-time
                    maxLength: 64
                    type: string
                  failedTrials:
                    description: Set if other jobs have given way in vain; unset once
                      the job has its GPUs.
                    properties:
                      count:
                        description: Number of such trials in a row.
                        maximum: 9007199254740991
                        minimum: 0
                        type: integer
                      gpus:
                        description: Most GPUs that the job held and was offered.
                        maximum: 9007199254740991
                        minimum: 0
                        type: integer
                      retryAt:
                        description: Earliest time of another trial with no more GPUs.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - count
                    - gpus
                    - retryAt
                    type: object
                  isResting:
                    description: True from the release of the job's GPUs until it
                      has enough again.
                    type: boolean
                  trial:
                    description: The current trial.
                    properties:
                      gpus:
                        description: 'Giving: the GPUs that the job releases.'
                        maximum: 9007199254740991
                        minimum: 0
                        type: integer
                      keptGroups:
                        description: 'Giving: the groups that keep their pods, since
                          their GPUs would not help. `spec.evaluation` is the evaluator.'
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 65
                        type: array
                        x-kubernetes-list-type: atomic
                      role:
                        description: Giving (the job has no pending pods with GPUs)
                          or Receiving (other jobs give way to it).
                        enum:
                        - Giving
                        - Receiving
                        type: string
                      since:
                        description: Time at which the job took this role.
                        format: date-time
                        maxLength: 64
                        type: string
                      until:
                        description: Latest end of the trial.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - role
                    - since
                    - until
                    type: object
                type: object
              gpus:
                description: Packed.
                properties:
                  held:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  requested:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  waiting:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                type: object
              halfPlaced:
                description: Packed.
                items:
                  properties:
                    count:
                      maximum: 9007199254740991
                      minimum: 0
                      type: integer
                    index:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    message:
                      maxLength: 1024
                      type: string
                    reason:
                      maxLength: 1024
                      type: string
                    retryAt:
                      format: date-time
                      maxLength: 64
                      type: string
                    uid:
                      maxLength: 1024
                      type: string
                  required:
                  - index
                  - uid
                  - count
                  - retryAt
                  - reason
                  - message
                  type: object
                maxItems: 10000
                type: array
                x-kubernetes-list-type: atomic
              images:
                description: Packed.
                properties:
                  aggregator:
                    maxLength: 1024
                    type: string
                  client:
                    maxLength: 1024
                    type: string
                  clientFakeGpu:
                    maxLength: 1024
                    type: string
                  clientGpu:
                    maxLength: 1024
                    type: string
                  clientTorch:
                    maxLength: 1024
                    type: string
                  clientTorchCpu:
                    maxLength: 1024
                    type: string
                  code:
                    maxLength: 1024
                    type: string
                  earlier:
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  protocol:
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                type: object
              initialDigest:
                description: Packed.
                maxLength: 71
                pattern: ^sha256:[0-9a-f]{64}$
                type: string
              initialMetrics:
                description: Metrics of round 0, the initial model, if it was evaluated.
                items:
                  properties:
                    name:
                      description: Name, such as accuracy.
                      maxLength: 64
                      minLength: 1
                      type: string
                    value:
                      description: Value, which is finite.
                      type: number
                  required:
                  - name
                  - value
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              isUncorrectable:
                description: 'True if the job has no round 1 yet, but cannot start
                  over: it has sealed a masked sum, or has a result.'
                type: boolean
              keepsSealedUpdates:
                description: 'Of a masked job of releases up to 0.5: true if its clients
                  have claims.'
                type: boolean
              keptModels:
                description: Packed.
                maxLength: 80000
                type: string
              keyId:
                description: Packed.
                maxLength: 1024
                type: string
              lastImprovement:
                description: Packed.
                properties:
                  digest:
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  examples:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  metrics:
                    items:
                      properties:
                        name:
                          maxLength: 64
                          minLength: 1
                          type: string
                        value:
                          type: number
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  round:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  value:
                    type: number
                required:
                - round
                - value
                - digest
                type: object
              layout:
                description: Client indices of the groups.
                items:
                  properties:
                    count:
                      description: Number of indices reserved for the group.
                      maximum: 10000
                      minimum: 0
                      type: integer
                    first:
                      description: Index of its first client.
                      maximum: 9999
                      minimum: 0
                      type: integer
                    firstArgs:
                      description: 'If the group''s `args` were edited: those with
                        which these clients began.'
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                    group:
                      description: Name of the group.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    since:
                      description: 'For clients that an edit has added: their first
                        round.'
                      maximum: 1000000
                      minimum: 0
                      type: integer
                  required:
                  - group
                  - first
                  - count
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              localBaseline:
                description: Packed.
                properties:
                  aloneBetter:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  federatedBetter:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  message:
                    maxLength: 1024
                    type: string
                  restarted:
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 1000
                    type: array
                    x-kubernetes-list-type: atomic
                  round:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  undecided:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                required:
                - round
                - message
                type: object
              message:
                description: Message of the condition that explains the phase.
                maxLength: 32768
                type: string
              metrics:
                description: Metrics of the newest evaluated model.
                items:
                  properties:
                    name:
                      description: Name, such as accuracy.
                      maxLength: 64
                      minLength: 1
                      type: string
                    value:
                      description: Value, which is finite.
                      type: number
                  required:
                  - name
                  - value
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              model:
                description: The newest committed model.
                properties:
                  digest:
                    description: Digest of its checkpoint.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  path:
                    description: Path of the checkpoint on the aggregator's volume,
                      or in the folder of `fedjob run`.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  round:
                    description: Round of the model.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                required:
                - round
                - digest
                type: object
              modelSize:
                description: Packed.
                properties:
                  bytes:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  hasHalves:
                    type: boolean
                  keepsInitial:
                    type: boolean
                required:
                - bytes
                type: object
              observedGeneration:
                description: metadata.generation that this status describes.
                maximum: 9007199254740991
                minimum: 0
                type: integer
              origin:
                description: Packed.
                properties:
                  columns:
                    properties:
                      classes:
                        maximum: 1073741824
                        minimum: 0
                        type: integer
                      count:
                        maximum: 1073741824
                        minimum: 0
                        type: integer
                      isLabelNamed:
                        type: boolean
                      label:
                        maxLength: 253
                        minLength: 1
                        type: string
                      names:
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 2000
                        type: array
                        x-kubernetes-list-type: atomic
                      notes:
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 10
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  digest:
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  job:
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  path:
                    maxLength: 4096
                    minLength: 1
                    type: string
                  round:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  uid:
                    maxLength: 1024
                    type: string
                required:
                - job
                - uid
                - round
                - digest
                type: object
              packed:
                description: 'On a cluster: the operator''s bookkeeping and the details
                  of rounds, as JSON in gzip and base64. `fedjob describe -o json`
                  prints the status with these fields in their places.'
                maxLength: 3145728
                type: string
              participation:
                description: Packed.
                maxLength: 110000
                type: string
              phase:
                description: Summary of the conditions in one word.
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
                type: string
              podTallies:
                description: Packed.
                items:
                  properties:
                    disruptedAt:
                      format: date-time
                      maxLength: 64
                      type: string
                    disruptedPod:
                      maxLength: 1024
                      type: string
                    disruptions:
                      maximum: 1000
                      minimum: 0
                      type: integer
                    failures:
                      maximum: 1000001
                      minimum: 0
                      type: integer
                    indices:
                      items:
                        maximum: 9999
                        minimum: 0
                        type: integer
                      maxItems: 10000
                      type: array
                      x-kubernetes-list-type: atomic
                    isUnused:
                      type: boolean
                    ordinal:
                      maximum: 1000001
                      minimum: 0
                      type: integer
                    role:
                      enum:
                      - aggregator
                      - client
                      - evaluator
                      type: string
                  required:
                  - role
                  - indices
                  type: object
                maxItems: 10008
                type: array
                x-kubernetes-list-type: atomic
              privacy:
                description: The budget of differential privacy; unset without it.
                properties:
                  epsilon:
                    description: The largest privacy loss of any client in the committed
                      rounds.
                    minimum: 0
                    type: number
                  isExhausted:
                    description: True if one more round could exceed maxEpsilon.
                    type: boolean
                type: object
              reason:
                description: Reason of the condition that explains the phase.
                maxLength: 1024
                type: string
              recentRounds:
                description: Packed.
                items:
                  properties:
                    attempt:
                      maximum: 9007199254740991
                      minimum: 1
                      type: integer
                    committedAt:
                      format: date-time
                      maxLength: 64
                      type: string
                    contributors:
                      items:
                        maximum: 9999
                        minimum: 0
                        type: integer
                      maxItems: 1000
                      type: array
                      x-kubernetes-list-type: atomic
                    digest:
                      maxLength: 71
                      pattern: ^sha256:[0-9a-f]{64}$
                      type: string
                    durationSeconds:
                      minimum: 0
                      type: number
                    evaluationProblem:
                      maxLength: 1024
                      type: string
                    examples:
                      maximum: 9007199254740991
                      minimum: 0
                      type: integer
                    failed:
                      maximum: 10000
                      minimum: 0
                      type: integer
                    isUntrained:
                      type: boolean
                    judged:
                      maximum: 10000
                      minimum: 0
                      type: integer
                    judgements:
                      items:
                        properties:
                          client:
                            maximum: 9999
                            minimum: 0
                            type: integer
                          evidence:
                            maxLength: 1024
                            type: string
                          verdict:
                            maxLength: 1024
                            type: string
                        required:
                        - client
                        - verdict
                        type: object
                      maxItems: 10
                      type: array
                      x-kubernetes-list-type: atomic
                    metrics:
                      items:
                        properties:
                          name:
                            maxLength: 64
                            minLength: 1
                            type: string
                          value:
                            type: number
                        required:
                        - name
                        - value
                        type: object
                      maxItems: 64
                      type: array
                      x-kubernetes-list-type: atomic
                    notFinite:
                      maxLength: 1024
                      type: string
                    number:
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    refused:
                      maximum: 10000
                      minimum: 0
                      type: integer
                    reported:
                      maximum: 10000
                      minimum: 0
                      type: integer
                    resample:
                      maximum: 9007199254740991
                      minimum: 0
                      type: integer
                  required:
                  - number
                  - digest
                  type: object
                maxItems: 10
                type: array
                x-kubernetes-list-type: atomic
              releasedAt:
                description: Packed.
                format: date-time
                maxLength: 64
                type: string
              restart:
                description: Set if the job has started over, since it was corrected
                  before round 1 was committed.
                properties:
                  claims:
                    description: The last correction that has changed the size or
                      the class of the volumes.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  hasChargedLedgers:
                    description: True if an earlier start had begun round 1 with differential
                      privacy for records.
                    type: boolean
                  number:
                    description: Number of corrections so far.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                required:
                - number
                type: object
              results:
                description: 'With `spec.results`: the folder of the results, and
                  whether they are written.'
                properties:
                  claimName:
                    description: The PersistentVolumeClaim.
                    maxLength: 1024
                    type: string
                  failures:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  ordinal:
                    description: Packed.
                    maximum: 999999
                    minimum: 0
                    type: integer
                  path:
                    description: The job's folder on that claim.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  problem:
                    description: Cause of the last of these failures.
                    maxLength: 1024
                    type: string
                  retryAt:
                    description: Earliest start of the next pod.
                    format: date-time
                    maxLength: 64
                    type: string
                  specDigest:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  state:
                    description: Checking (a pod tests the destination), Pending (the
                      training has not ended), Writing or Written.
                    enum:
                    - Checking
                    - Pending
                    - Writing
                    - Written
                    type: string
                  trainingEnd:
                    description: Packed.
                    properties:
                      endedAt:
                        format: date-time
                        maxLength: 64
                        type: string
                      message:
                        maxLength: 1024
                        type: string
                      reason:
                        maxLength: 1024
                        type: string
                    required:
                    - reason
                    - message
                    - endedAt
                    type: object
                  url:
                    description: The job's folder in the object store.
                    maxLength: 4096
                    minLength: 1
                    type: string
                required:
                - state
                type: object
              rounds:
                description: Number of rounds.
                properties:
                  committed:
                    description: Number of the last committed round; 0 is the initial
                      model, -1 if there is none.
                    maximum: 1000000
                    minimum: -1
                    type: integer
                  total:
                    description: Number of rounds in the spec.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                type: object
              secureSum:
                description: Packed.
                properties:
                  attempt:
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  clients:
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  fingerprints:
                    maxLength: 1024
                    type: string
                  others:
                    items:
                      properties:
                        clients:
                          items:
                            maximum: 9999
                            minimum: 0
                            type: integer
                          maxItems: 10000
                          type: array
                          x-kubernetes-list-type: atomic
                        fingerprints:
                          maxLength: 1024
                          type: string
                        purpose:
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
                          type: string
                        seal:
                          maxLength: 71
                          pattern: ^sha256:[0-9a-f]{64}$
                          type: string
                      required:
                      - purpose
                      - clients
                      - seal
                      type: object
                    maxItems: 18
                    type: array
                    x-kubernetes-list-type: atomic
                  purpose:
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
                    type: string
                  roster:
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  round:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  seal:
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  sealedAt:
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - purpose
                - round
                type: object
              serving:
                description: The model servers; unset if none were requested.
                properties:
                  model:
                    description: Packed.
                    properties:
                      digest:
                        maxLength: 71
                        pattern: ^sha256:[0-9a-f]{64}$
                        type: string
                      path:
                        maxLength: 4096
                        minLength: 1
                        type: string
                      round:
                        maximum: 1000000
                        minimum: 0
                        type: integer
                    required:
                    - round
                    - digest
                    type: object
                  replicas:
                    description: Requested number of model servers.
                    maximum: 100
                    minimum: 0
                    type: integer
                  service:
                    description: Name of the Service and the Deployment.
                    maxLength: 1024
                    type: string
                required:
                - replicas
                - service
                type: object
              startTime:
                description: Time at which the first round was opened.
                format: date-time
                maxLength: 64
                type: string
              startup:
                description: Packed.
                properties:
                  attempt:
                    maximum: 9007199254740991
                    minimum: 1
                    type: integer
                  beganAt:
                    format: date-time
                    maxLength: 64
                    type: string
                  retryAt:
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - beganAt
                type: object
              stoppedPods:
                description: Packed.
                items:
                  properties:
                    index:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    isFailure:
                      type: boolean
                    message:
                      maxLength: 1024
                      type: string
                    ordinal:
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    reason:
                      maxLength: 1024
                      type: string
                    role:
                      enum:
                      - aggregator
                      - client
                      - evaluator
                      type: string
                    stoppedAt:
                      format: date-time
                      maxLength: 64
                      type: string
                  required:
                  - role
                  - index
                  - ordinal
                  - stoppedAt
                  - reason
                  - message
                  - isFailure
                  type: object
                maxItems: 5
                type: array
                x-kubernetes-list-type: atomic
              summary:
                description: Columns of `kubectl get`.
                properties:
                  clients:
                    description: Ready and desired clients, such as 20/20.
                    maxLength: 1024
                    type: string
                  gpus:
                    description: Held and requested GPUs, such as 20/20.
                    maxLength: 1024
                    type: string
                  metric:
                    description: The objective's metric, such as accuracy 0.9120.
                    maxLength: 1024
                    type: string
                  rounds:
                    description: Committed and total rounds, such as 4/10.
                    maxLength: 1024
                    type: string
                  waiting:
                    description: 'The sites of a federation that do not train, and
                      what each waits for, such as `north: GPU`.'
                    maxLength: 1024
                    type: string
                  warnings:
                    description: The names of the job's warnings. `Data` stands for
                      those about the clients' files.
                    maxLength: 1024
                    type: string
                type: object
              survey:
                description: The survey, in which the sites summarise their tables,
                  images or texts before round 1; unset for other data.
                properties:
                  classNames:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Packed.
                    type: object
                  classes:
                    description: Packed.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  clients:
                    description: Packed.
                    items:
                      maximum: 9999
                      minimum: 0
                      type: integer
                    maxItems: 10000
                    type: array
                    x-kubernetes-list-type: atomic
                  dataSet:
                    description: Packed.
                    maxLength: 1024
                    type: string
                  digest:
                    description: Packed.
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  notes:
                    description: Packed.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 40
                    type: array
                    x-kubernetes-list-type: atomic
                  warnings:
                    description: Differences between the sites that may be mistakes.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 40
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              suspendedSeconds:
                description: Packed.
                maximum: 9007199254740991
                minimum: 0
                type: integer
              term:
                description: Packed.
                maximum: 9007199254740991
                minimum: 0
                type: integer
              utilization:
                description: Packed.
                properties:
                  busy:
                    maximum: 1
                    minimum: 0
                    type: number
                  cause:
                    maxLength: 63
                    minLength: 1
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    type: string
                  rounds:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  suspendedSeconds:
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  trainingSeconds:
                    maximum: 1000000000000000000
                    minimum: 0
                    type: number
                  unknownRounds:
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  waits:
                    items:
                      properties:
                        cause:
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        seconds:
                          maximum: 1000000000000000000
                          minimum: 0
                          type: number
                      required:
                      - cause
                      - seconds
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              volume:
                description: The volume of an earlier job, if this one continues it.
                properties:
                  claims:
                    description: Packed.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 7
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  job:
                    description: Name of the first job on the volume.
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  jobUid:
                    description: Packed.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                    type: string
                  recovery:
                    description: Packed.
                    properties:
                      base:
                        properties:
                          digest:
                            maxLength: 71
                            pattern: ^sha256:[0-9a-f]{64}$
                            type: string
                          path:
                            maxLength: 4096
                            minLength: 1
                            type: string
                          round:
                            maximum: 1000000
                            minimum: 0
                            type: integer
                        required:
                        - round
                        - digest
                        type: object
                      learningRateFactor:
                        type: number
                      round:
                        maximum: 1000000
                        minimum: 0
                        type: integer
                    required:
                    - round
                    - base
                    type: object
                  restart:
                    description: The first job's last correction, on which the names
                      of its claims and its clients' states depend.
                    properties:
                      claims:
                        description: The last correction that has changed the size
                          or the class of the volumes.
                        maximum: 9007199254740991
                        minimum: 0
                        type: integer
                      hasChargedLedgers:
                        description: True if an earlier start had begun round 1 with
                          differential privacy for records.
                        type: boolean
                      number:
                        description: Number of corrections so far.
                        maximum: 9007199254740991
                        minimum: 0
                        type: integer
                    required:
                    - number
                    type: object
                  round:
                    description: Last round that was found on the volume; absent until
                      the round log has been read.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                required:
                - job
                type: object
              warnings:
                description: 'Warnings about the result: one of each kind, and those
                  of a study.'
                items:
                  properties:
                    message:
                      description: Description of the problem, with the setting that
                        causes it or the remedy.
                      maxLength: 1024
                      type: string
                    reason:
                      description: The name of the warning, such as NoExamples.
                      maxLength: 1024
                      type: string
                    round:
                      description: The first round in which the warning applied.
                      maximum: 1000000
                      minimum: 0
                      type: integer
                  required:
                  - reason
                  - round
                  - message
                  type: object
                maxItems: 48
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - fieldPath: .metadata.name
          message: must be at most 40 lower-case letters, digits and dashes, beginning
            with a letter and not ending with a dash
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.seed
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?seed] == [oldSelf.?spec.?seed] || ((!has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable))) && !(self.?status.?restart.?hasChargedLedgers.orValue(false)
            || (oldSelf.spec.?privacy.?differential.?unit.orValue('''') == ''Record''
            && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.model
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?model] == [oldSelf.?spec.?model] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.data
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?data] == [oldSelf.?spec.?data] || ((!has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable))) && !(self.?status.?restart.?hasChargedLedgers.orValue(false)
            || (oldSelf.spec.?privacy.?differential.?unit.orValue('''') == ''Record''
            && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.batchSize
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?batchSize] == [oldSelf.?spec.?training.?batchSize]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.optimizer
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?optimizer] == [oldSelf.?spec.?training.?optimizer]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.parameters
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?parameters] == [oldSelf.?spec.?training.?parameters]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.mixedPrecision
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?mixedPrecision] == [oldSelf.?spec.?training.?mixedPrecision]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.gradientAccumulation
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?gradientAccumulation] == [oldSelf.?spec.?training.?gradientAccumulation]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.maxGradNorm
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?maxGradNorm] == [oldSelf.?spec.?training.?maxGradNorm]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.updateType
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?updateType] == [oldSelf.?spec.?training.?updateType]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.localBaseline
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?localBaseline] == [oldSelf.?spec.?training.?localBaseline]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.training.vectorize
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?training.?vectorize] == [oldSelf.?spec.?training.?vectorize]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.strategy
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?strategy] == [oldSelf.?spec.?strategy] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.roundPolicy.clientsPerRound
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?roundPolicy.?clientsPerRound] == [oldSelf.?spec.?roundPolicy.?clientsPerRound]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.roundPolicy.overSelect
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?roundPolicy.?overSelect] == [oldSelf.?spec.?roundPolicy.?overSelect]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.roundPolicy.minReports
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?roundPolicy.?minReports] == [oldSelf.?spec.?roundPolicy.?minReports]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.roundPolicy.maxAttempts
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?roundPolicy.?maxAttempts] == [oldSelf.?spec.?roundPolicy.?maxAttempts]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.roundPolicy.onQuorumLoss
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?roundPolicy.?onQuorumLoss] == [oldSelf.?spec.?roundPolicy.?onQuorumLoss]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.roundPolicy.onSilence
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?roundPolicy.?onSilence] == [oldSelf.?spec.?roundPolicy.?onSilence]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.minClients
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?minClients] == [oldSelf.?spec.?minClients] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.joinWaitSeconds
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?joinWaitSeconds] == [oldSelf.?spec.?joinWaitSeconds]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.lateJoiners
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?lateJoiners] == [oldSelf.?spec.?lateJoiners] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.clientPods
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?clientPods] == [oldSelf.?spec.?clientPods] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.clientGroups
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          messageExpression: '[(false) ? '''' : !((self.spec.clientGroups.map(g, g.name)
            == oldSelf.spec.clientGroups.map(g, g.name) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.name) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.name)) && self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name) ? 0 : 1).isSorted()) ?
            ''groups can only be added at the end; to leave one out, set its replicas
            to 0'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?clientsPerPod) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?clientsPerPod)) ?
            ''clientsPerPod of a group cannot be changed once round 1 is committed,
            or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?data) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?data)) ? ''data of
            a group cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?volumeClaimTemplates) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?volumeClaimTemplates))
            ? ''volumeClaimTemplates of a group cannot be changed once round 1 is
            committed, or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?minClients)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?external.?minClients)) ? ''external.minClients of a group
            cannot be changed once round 1 is committed, or privacy depends on it;
            create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?tokenSecretRef) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?tokenSecretRef))
            ? ''external.tokenSecretRef of a group cannot be changed once round 1
            is committed, or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?federation)
            == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?external.?federation)) ? ''external.federation of a group
            cannot be changed once round 1 is committed, or privacy depends on it;
            create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?project) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?project))
            ? ''external.project of a group cannot be changed once round 1 is committed,
            or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?federation.hasValue()
            ? g.external.members.join('','') : '''') == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?federation.hasValue()
            ? g.external.members.join('','') : '''')) ? ''external.members cannot
            be changed in a federation, whose sites approve the list; start a new
            job'' : !(self.spec.clientGroups.map(g, [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)])
            == oldSelf.spec.clientGroups.map(g, [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)])
            || self.spec.clientGroups.all(g, !(g.?data.?partition.hasValue() || (!g.?data.?name.hasValue()
            && self.spec.?data.?partition.hasValue())) || (self.status.layout.exists(e,
            e.group == g.name) ? self.status.layout.all(e, e.group != g.name || (g.?replicas.orValue(0)
            <= e.count && g.?maxReplicas.orValue(0) <= e.count)) : g.?data.?name.hasValue())))
            ? ''further clients would repartition the data; add a group whose data
            have their own name'' : '''', (!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable))
            || oldSelf.spec.suspend || self.?status.?phase.orValue('''') == ''Suspended''
            || self.?status.?completionTime.hasValue()) ? '''' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?image) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?image)) ? ''image
            of a group cannot be changed unless the job is suspended, is finished,
            or has not committed round 1'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?device) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?device)) ? ''device of a group cannot be changed
            unless the job is suspended, is finished, or has not committed round 1''
            : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?gpus) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?gpus)) ? ''gpus of a group cannot be changed unless
            the job is suspended, is finished, or has not committed round 1'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?resources) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?resources)) ? ''resources
            of a group cannot be changed unless the job is suspended, is finished,
            or has not committed round 1'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?template) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?template)) ? ''template of a group cannot be changed
            unless the job is suspended, is finished, or has not committed round 1''
            : '''', (!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)))
            ? '''' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?trainer) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?trainer)) ? ''trainer of a group cannot be changed
            once round 1 is committed, or privacy depends on it; create a new job''
            : !(self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?torchrunProcesses) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?torchrunProcesses))
            ? ''torchrunProcesses of a group cannot be changed once round 1 is committed,
            or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes)) ? ''nodes
            of a group cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?stateless) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?stateless)) ? ''stateless
            of a group cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?backoffLimit) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?backoffLimit)) ? ''backoffLimit
            of a group cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job'' : !(self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?training.?batchSize) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?training.?batchSize))
            ? ''training.batchSize of a group cannot be changed once round 1 is committed,
            or privacy depends on it; create a new job'' : !(self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes.orValue(1) >
            1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes.orValue(1) >
            1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1)) ? ''gpus of
            a group cannot be changed, since it sets the number of ranks, and each
            has stored its own shard'' : '''', ''cannot be changed once round 1 is
            committed, or privacy depends on it; create a new job''].filter(m, m !=
            '''')[0]'
          reason: FieldValueForbidden
          rule: '((!has(self.status) || (self.status.?rounds.?committed.orValue(0)
            < 1 && !has(self.status.volume) && !has(self.status.isUncorrectable)))
            && !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))
            || !has(oldSelf.status) || self.status != oldSelf.status || !has(self.status.layout)
            || ((false || ((self.spec.clientGroups.map(g, g.name) == oldSelf.spec.clientGroups.map(g,
            g.name) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.name) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.name)) && self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name) ? 0 : 1).isSorted()) && (self.spec.clientGroups.map(g,
            g.?clientsPerPod) == oldSelf.spec.clientGroups.map(g, g.?clientsPerPod)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?clientsPerPod) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?clientsPerPod)) && (self.spec.clientGroups.map(g,
            g.?data) == oldSelf.spec.clientGroups.map(g, g.?data) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?data) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?data)) && (self.spec.clientGroups.map(g,
            g.?volumeClaimTemplates) == oldSelf.spec.clientGroups.map(g, g.?volumeClaimTemplates)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?volumeClaimTemplates) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?volumeClaimTemplates))
            && (self.spec.clientGroups.map(g, g.?external.?minClients) == oldSelf.spec.clientGroups.map(g,
            g.?external.?minClients) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?minClients) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?minClients))
            && (self.spec.clientGroups.map(g, g.?external.?tokenSecretRef) == oldSelf.spec.clientGroups.map(g,
            g.?external.?tokenSecretRef) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?tokenSecretRef) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?tokenSecretRef))
            && (self.spec.clientGroups.map(g, g.?external.?federation) == oldSelf.spec.clientGroups.map(g,
            g.?external.?federation) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?federation) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?federation))
            && (self.spec.clientGroups.map(g, g.?external.?project) == oldSelf.spec.clientGroups.map(g,
            g.?external.?project) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?project) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?external.?project))
            && (self.spec.clientGroups.map(g, g.?external.?federation.hasValue() ?
            g.external.members.join('','') : '''') == oldSelf.spec.clientGroups.map(g,
            g.?external.?federation.hasValue() ? g.external.members.join('','') :
            '''') || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?external.?federation.hasValue() ? g.external.members.join('','')
            : '''') == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?external.?federation.hasValue() ? g.external.members.join('','')
            : '''')) && (self.spec.clientGroups.map(g, [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)])
            == oldSelf.spec.clientGroups.map(g, [g.?replicas.orValue(0), g.?maxReplicas.orValue(0)])
            || self.spec.clientGroups.all(g, !(g.?data.?partition.hasValue() || (!g.?data.?name.hasValue()
            && self.spec.?data.?partition.hasValue())) || (self.status.layout.exists(e,
            e.group == g.name) ? self.status.layout.all(e, e.group != g.name || (g.?replicas.orValue(0)
            <= e.count && g.?maxReplicas.orValue(0) <= e.count)) : g.?data.?name.hasValue()))))
            && (!has(self.status) || (self.status.?rounds.?committed.orValue(0) <
            1 && !has(self.status.volume) && !has(self.status.isUncorrectable)) ||
            oldSelf.spec.suspend || self.?status.?phase.orValue('''') == ''Suspended''
            || self.?status.?completionTime.hasValue() || (self.spec.clientGroups.map(g,
            g.?image) == oldSelf.spec.clientGroups.map(g, g.?image) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?image) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?image)) && (self.spec.clientGroups.map(g,
            g.?device) == oldSelf.spec.clientGroups.map(g, g.?device) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?device) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?device)) && (self.spec.clientGroups.map(g,
            g.?gpus) == oldSelf.spec.clientGroups.map(g, g.?gpus) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?gpus) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?gpus)) && (self.spec.clientGroups.map(g,
            g.?resources) == oldSelf.spec.clientGroups.map(g, g.?resources) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?resources) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?resources)) && (self.spec.clientGroups.map(g,
            g.?template) == oldSelf.spec.clientGroups.map(g, g.?template) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?template) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?template))) && (!has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.spec.clientGroups.map(g,
            g.?trainer) == oldSelf.spec.clientGroups.map(g, g.?trainer) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?trainer) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?trainer)) && (self.spec.clientGroups.map(g,
            g.?torchrunProcesses) == oldSelf.spec.clientGroups.map(g, g.?torchrunProcesses)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?torchrunProcesses) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?torchrunProcesses))
            && (self.spec.clientGroups.map(g, g.?nodes) == oldSelf.spec.clientGroups.map(g,
            g.?nodes) || self.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?nodes) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?nodes)) && (self.spec.clientGroups.map(g, g.?stateless)
            == oldSelf.spec.clientGroups.map(g, g.?stateless) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?stateless) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?stateless)) && (self.spec.clientGroups.map(g,
            g.?backoffLimit) == oldSelf.spec.clientGroups.map(g, g.?backoffLimit)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?backoffLimit) == oldSelf.spec.clientGroups.map(g, self.status.layout.exists(e,
            e.group == g.name), g.?backoffLimit)) && (self.spec.clientGroups.map(g,
            g.?training.?batchSize) == oldSelf.spec.clientGroups.map(g, g.?training.?batchSize)
            || self.spec.clientGroups.map(g, self.status.layout.exists(e, e.group
            == g.name), g.?training.?batchSize) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?training.?batchSize))
            && (self.spec.clientGroups.map(g, g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses)
            && g.gpus > 1 ? g.gpus : 1) == oldSelf.spec.clientGroups.map(g, g.?nodes.orValue(1)
            > 1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1) || self.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes.orValue(1) >
            1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1) == oldSelf.spec.clientGroups.map(g,
            self.status.layout.exists(e, e.group == g.name), g.?nodes.orValue(1) >
            1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1))))'
        - fieldPath: .spec.code.git
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?git] == [oldSelf.?spec.?code.?git] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.code.requirements
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?requirements] == [oldSelf.?spec.?code.?requirements]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.code.include
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?include] == [oldSelf.?spec.?code.?include] ||
            !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 &&
            !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.code.configMap
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?configMap] == [oldSelf.?spec.?code.?configMap]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.code.digest
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?digest] == [oldSelf.?spec.?code.?digest] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.code.torch
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?torch] == [oldSelf.?spec.?code.?torch] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.code.fallback
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job (the code of a failed job can be corrected)
          reason: FieldValueForbidden
          rule: '[self.?spec.?code.?fallback] == [oldSelf.?spec.?code.?fallback] ||
            !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 &&
            !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || (has(self.spec.code)
            && has(oldSelf.spec.code) && (self.status.?phase.orValue('''') == ''Failed''
            || (has(self.status.code) && !self.status.code.?isPrepared.orValue(false))))'
        - fieldPath: .spec.objectStore
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?objectStore] == [oldSelf.?spec.?objectStore] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.privacy
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?privacy] == [oldSelf.?spec.?privacy] || !has(self.status)
            || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume)
            && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.replicas
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?replicas] == [oldSelf.?spec.?aggregator.?replicas]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.replication
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?replication] == [oldSelf.?spec.?aggregator.?replication]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.storage.size
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?storage.?size] == [oldSelf.?spec.?aggregator.?storage.?size]
            || ((!has(self.status) || (self.status.?rounds.?committed.orValue(0) <
            1 && !has(self.status.volume) && !has(self.status.isUncorrectable))) &&
            !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.storage.storageClassName
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?storage.?storageClassName] == [oldSelf.?spec.?aggregator.?storage.?storageClassName]
            || ((!has(self.status) || (self.status.?rounds.?committed.orValue(0) <
            1 && !has(self.status.volume) && !has(self.status.isUncorrectable))) &&
            !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.storage.claimName
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?storage.?claimName] == [oldSelf.?spec.?aggregator.?storage.?claimName]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.storage.continueFrom
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?storage.?continueFrom] == [oldSelf.?spec.?aggregator.?storage.?continueFrom]
            || ((!has(self.status) || (self.status.?rounds.?committed.orValue(0) <
            1 && !has(self.status.volume) && !has(self.status.isUncorrectable))) &&
            !(self.?status.?restart.?hasChargedLedgers.orValue(false) || (oldSelf.spec.?privacy.?differential.?unit.orValue('''')
            == ''Record'' && self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0))
            > 0))) || (self.?status.?reason.orValue('''') == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.storage.readOnly
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?storage.?readOnly] == [oldSelf.?spec.?aggregator.?storage.?readOnly]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.storage.retentionPolicy
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?storage.?retentionPolicy] == [oldSelf.?spec.?aggregator.?storage.?retentionPolicy]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.aggregator.template
          message: cannot be changed unless the job is suspended, is finished, or
            has not committed round 1
          reason: FieldValueForbidden
          rule: '[self.?spec.?aggregator.?template] == [oldSelf.?spec.?aggregator.?template]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend
            || self.?status.?phase.orValue('''') == ''Suspended'' || self.?status.?completionTime.hasValue()'
        - fieldPath: .spec.evaluation.periodRounds
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?periodRounds] == [oldSelf.?spec.?evaluation.?periodRounds]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.evaluation.initialModel
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?initialModel] == [oldSelf.?spec.?evaluation.?initialModel]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.evaluation.modes
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?modes] == [oldSelf.?spec.?evaluation.?modes]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.evaluation.data
          message: cannot be changed once round 1 is committed, or privacy depends
            on it; create a new job
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?data] == [oldSelf.?spec.?evaluation.?data]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime))'
        - fieldPath: .spec.evaluation.gpus
          message: cannot be changed unless the job is suspended, is finished, or
            has not committed round 1
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?gpus] == [oldSelf.?spec.?evaluation.?gpus]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend
            || self.?status.?phase.orValue('''') == ''Suspended'' || self.?status.?completionTime.hasValue()'
        - fieldPath: .spec.evaluation.resources
          message: cannot be changed unless the job is suspended, is finished, or
            has not committed round 1
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?resources] == [oldSelf.?spec.?evaluation.?resources]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend
            || self.?status.?phase.orValue('''') == ''Suspended'' || self.?status.?completionTime.hasValue()'
        - fieldPath: .spec.evaluation.template
          message: cannot be changed unless the job is suspended, is finished, or
            has not committed round 1
          reason: FieldValueForbidden
          rule: '[self.?spec.?evaluation.?template] == [oldSelf.?spec.?evaluation.?template]
            || !has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1
            && !has(self.status.volume) && !has(self.status.isUncorrectable)) || (self.?status.?reason.orValue('''')
            == ''InvalidSpec'' && !has(self.status.completionTime)) || oldSelf.spec.suspend
            || self.?status.?phase.orValue('''') == ''Suspended'' || self.?status.?completionTime.hasValue()'
        - fieldPath: .spec.managedBy
          message: cannot be changed
          reason: FieldValueForbidden
          rule: '[self.?spec.?managedBy] == [oldSelf.?spec.?managedBy]'
        - fieldPath: .spec.rounds
          message: is less than the number of committed rounds
          reason: FieldValueInvalid
          rule: self.spec.rounds == oldSelf.spec.rounds || self.spec.rounds >= self.?status.?rounds.?committed.orValue(0)
        - fieldPath: .spec.rounds
          message: 'cannot be raised: the job has converged, has spent its privacy
            budget, or has a broken seal'
          reason: FieldValueForbidden
          rule: self.spec.rounds <= oldSelf.spec.rounds || !((self.?status.?privacy.?isExhausted.orValue(false)
            && self.status.?rounds.?committed.orValue(0) > 0) || self.?status.?reason.orValue('')
            in ['Converged', 'SealBroken'])
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: fedjob/templates/crd.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  labels:
    app.kubernetes.io/instance: fedjob
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/version: 0.7.0
    helm.sh/chart: fedjob-0.7.0
  name: federations.fedjob.dev
spec:
  group: fedjob.dev
  names:
    kind: Federation
    listKind: FederationList
    plural: federations
    singular: federation
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the hub answers.
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: READY
      type: string
    - description: Connected and all sites.
      jsonPath: .status.summary.sites
      name: SITES
      type: string
    - description: Jobs that the sites have admitted.
      jsonPath: .status.summary.running
      name: RUNNING
      type: integer
    - description: Jobs that wait for sites.
      jsonPath: .status.summary.waiting
      name: WAITING
      type: integer
    - description: Why the federation is in its state.
      jsonPath: .status.reason
      name: REASON
      type: string
    - description: The address that sites connect to.
      jsonPath: .spec.url
      name: URL
      type: string
    - description: Time since the Federation was created.
      jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    - description: The release of the hub.
      jsonPath: .status.hub.version
      name: VERSION
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Sites that have joined once, and the hub through which all jobs
          of the namespace reach them.
        properties:
          apiVersion:
            description: fedjob.dev/v1alpha1.
            type: string
          kind:
            description: Federation.
            type: string
          metadata:
            properties:
              name:
                type: string
            type: object
          spec:
            description: Desired state of the federation.
            properties:
              behindProxy:
                default: false
                description: A Gateway or proxy terminates the sites' TLS, and calls
                  the hub with TLS. Default false.
                type: boolean
              commonMetadata:
                description: 'Labels and annotations of every object of the hub, in
                  addition to `jobs.commonMetadata` of the Helm chart. A change replaces
                  the hub''s pod. Default: none.'
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    default: {}
                    description: 'Annotations. Default: none.'
                    maxProperties: 64
                    type: object
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    default: {}
                    description: 'Labels, such as a cost centre. Default: none.'
                    maxProperties: 64
                    type: object
                type: object
              insecure:
                default: false
                description: Allow a `url` with http://, for trials. Default false.
                type: boolean
              members:
                description: 'Names of the sites. Until a site joins, the operator
                  keeps a valid invitation for it in the Secret `NAME.SITE.invitation`.
                  A site that is not listed is locked out, and needs a new invitation
                  to return. `fedjob federation invite` and `remove` edit the list.
                  Default: the hub keeps its current sites.'
                items:
                  maxLength: 40
                  minLength: 1
                  pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 1000
                type: array
                x-kubernetes-list-type: set
              plain:
                default: false
                description: The same as `behindProxy`, since pods always use TLS.
                  Default false.
                type: boolean
              resources:
                description: '`requests` and `limits` of the hub''s container. Default:
                  the resources that the Helm chart sets for aggregators.'
                type: object
                x-kubernetes-preserve-unknown-fields: true
              service:
                default:
                  annotations: {}
                  port: 9443
                  type: ClusterIP
                description: 'The Service of the hub. Default: ClusterIP, port 9443.'
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    default: {}
                    description: 'Annotations of the Service, for example for a load
                      balancer. Default: none.'
                    maxProperties: 64
                    type: object
                  nodePort:
                    description: 'Port on the nodes, with NodePort or LoadBalancer.
                      Default: the cluster chooses one.'
                    maximum: 65535
                    minimum: 1
                    type: integer
                  port:
                    default: 9443
                    description: Port of the Service. Default 9443.
                    maximum: 65535
                    minimum: 1
                    type: integer
                  type:
                    default: ClusterIP
                    description: ClusterIP, NodePort or LoadBalancer. Default ClusterIP.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .nodePort
                  message: needs the type NodePort or LoadBalancer
                  reason: FieldValueForbidden
                  rule: '!has(self.nodePort) || self.type != ''ClusterIP'''
              storage:
                default:
                  size: 10Gi
                description: 'The volume of the hub. Immutable. Default: 10Gi.'
                properties:
                  claimName:
                    description: 'An existing PersistentVolumeClaim, instead of `NAME-hub`.
                      Default: none.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  size:
                    default: 10Gi
                    description: Size of the new claim `NAME-hub`, which holds the
                      bundles of unfinished jobs, and final models. Default 10Gi.
                    maxLength: 32
                    minLength: 1
                    pattern: ^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[kMGTPE]|[eE][-+]?[0-9]{1,2})?$
                    type: string
                  storageClassName:
                    description: 'StorageClass of the new claim. Default: the cluster''s
                      default StorageClass.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                type: object
              template:
                description: 'PodTemplateSpec, merged strategically over the generated
                  one; the container is called `aggregator`. Default: none.'
                type: object
                x-kubernetes-preserve-unknown-fields: true
              tlsSecretRef:
                description: 'Secret of type kubernetes.io/tls with the certificate
                  that the hub serves. Default: the hub issues a certificate itself,
                  and invitations carry its certificate authority.'
                properties:
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                required:
                - name
                type: object
              url:
                description: Address at which the sites reach the hub. Invitations
                  carry it.
                maxLength: 1024
                pattern: ^https?://([-A-Za-z0-9.]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[-A-Za-z0-9._~/]*)?$
                type: string
            required:
            - url
            type: object
            x-kubernetes-validations:
            - fieldPath: .url
              message: 'must begin with https://; for a trial without encryption,
                set insecure: true'
              reason: FieldValueInvalid
              rule: self.url.startsWith('https://') || self.insecure
            - fieldPath: .url
              message: has a path; remove it, or set behindProxy if a proxy takes
                it off
              reason: FieldValueInvalid
              rule: self.url.matches('^https?://[^/]+/*$') || self.plain || self.behindProxy
            - fieldPath: .tlsSecretRef
              message: the hub serves no TLS with an http:// url; use https://
              reason: FieldValueForbidden
              rule: '!has(self.tlsSecretRef) || self.url.startsWith(''https://'')'
            - fieldPath: .storage
              message: cannot be changed; to enlarge the volume, edit its claim
              reason: FieldValueForbidden
              rule: self.storage == oldSelf.storage
          status:
            description: Observed state of the federation.
            properties:
              conditions:
                description: The conditions Accepted and Ready.
                items:
                  description: One aspect of the federation's state, as in metav1.Condition.
                  properties:
                    lastTransitionTime:
                      description: Time of the last change of the status.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable explanation.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: metadata.generation that the condition was set
                        for.
                      maximum: 9007199254740991
                      minimum: 0
                      type: integer
                    reason:
                      description: Machine-readable reason in CamelCase.
                      maxLength: 1024
                      type: string
                    status:
                      description: True, False or Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Accepted (the cluster takes the hub's objects)
                        or Ready (the hub answers, and has the listed members).
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              hub:
                description: The hub.
                properties:
                  authority:
                    description: The hub's certificate authority as PEM, for a proxy
                      that verifies the hub.
                    maxLength: 16384
                    type: string
                  claim:
                    description: Name of the hub's PersistentVolumeClaim.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  id:
                    description: The public key by which sites know the federation.
                    maxLength: 1024
                    type: string
                  pod:
                    description: Name of the hub's pod and Service.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  secret:
                    description: Secret with the `token` and `authority` of the coordinator's
                      port.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  version:
                    description: The hub's release of fedjob.
                    maxLength: 1024
                    type: string
                required:
                - pod
                - secret
                - claim
                type: object
              jobs:
                description: The oldest active jobs.
                items:
                  description: A job that runs, or waits for sites.
                  properties:
                    admitted:
                      description: True once enough sites have approved it and have
                        room for it.
                      type: boolean
                    name:
                      description: Name of the job.
                      maxLength: 1024
                      type: string
                    waitingFor:
                      description: The first sites that do not take part yet, with
                        the reason.
                      maxLength: 1024
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 50
                type: array
                x-kubernetes-list-type: atomic
              observedGeneration:
                description: metadata.generation that this status describes.
                maximum: 9007199254740991
                minimum: 0
                type: integer
              projects:
                description: The projects that have not ended.
                items:
                  description: A project, which each of its sites approves with its
                    list of analyses.
                  properties:
                    approved:
                      description: Number of sites that have approved it, and of all
                        its sites.
                      maxLength: 1024
                      type: string
                    name:
                      description: Name of the project.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    until:
                      description: Its last day.
                      maxLength: 1024
                      type: string
                    waitingFor:
                      description: The first sites that have not approved it, with
                        the reason.
                      maxLength: 1024
                      type: string
                  required:
                  - name
                  - until
                  - approved
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-list-type: atomic
              reason:
                description: Reason of the first condition that does not hold, or
                  HubReady.
                maxLength: 1024
                type: string
              sites:
                description: The sites, in the hub's order.
                items:
                  description: One site.
                  properties:
                    keysConfirmed:
                      description: True if the site has confirmed the newest list
                        of the sites' public keys.
                      type: boolean
                    lastContact:
                      description: Time of the site's last request; up to ten minutes
                        behind while the site is connected.
                      format: date-time
                      maxLength: 64
                      type: string
                    name:
                      description: Name of the site.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    state:
                      description: Listed (it has no invitation), Invited, Connected,
                        Absent or Left; Unknown while the hub does not answer.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                      type: string
                    version:
                      description: The release of fedjob that the site's agent runs.
                      maxLength: 1024
                      type: string
                  required:
                  - name
                  - state
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
              summary:
                description: The columns of `kubectl get`; unset while the hub does
                  not answer.
                properties:
                  running:
                    description: Number of admitted jobs.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                  sites:
                    description: Number of connected sites, and of all sites.
                    maxLength: 1024
                    type: string
                  waiting:
                    description: Number of jobs that wait for sites.
                    maximum: 9007199254740991
                    minimum: 0
                    type: integer
                required:
                - sites
                - running
                - waiting
                type: object
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - fieldPath: .metadata.name
          message: must be at most 40 lower-case letters, digits and dashes, beginning
            with a letter and not ending with a dash
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: fedjob/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fedjob-operator-jobs
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
rules:
- apiGroups: [fedjob.dev]
  resources: [federatedjobs]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [fedjob.dev]
  resources: [federations]
  verbs: [get, list, watch]
- apiGroups: [fedjob.dev]
  resources: [federatedjobs/status, federations/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [pods]
  verbs: [create, get, list, watch, patch, delete]
- apiGroups: [""]
  resources: [pods/log]
  verbs: [get]
- apiGroups: [""]
  resources: [secrets]
  verbs: [update]
- apiGroups: [fedjob.dev]
  resources: [federatedjobs]
  verbs: [create]
- apiGroups: [""]
  resources: [services]
  verbs: [create, get, update, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [create, get, list, update]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
- apiGroups: [apps]
  resources: [deployments]
  verbs: [create, get, update, delete]
- apiGroups: [""]
  resources: [limitranges]
  verbs: [list]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [create, list, delete]
- apiGroups: [""]
  resources: [events]
  verbs: [create, list]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [create, get, update, delete]
---
# Source: fedjob/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fedjob-admin
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [fedjob.dev]
  resources: [federatedjobs]
  verbs: ["get","list","watch","create","update","patch","delete","deletecollection"]
- apiGroups: [fedjob.dev]
  resources: [federatedjobs/status]
  verbs: [get]
- apiGroups: [fedjob.dev]
  resources: [federations]
  verbs: ["get","list","watch","create","update","patch","delete","deletecollection"]
- apiGroups: [fedjob.dev]
  resources: [federations/status]
  verbs: [get]
---
# Source: fedjob/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fedjob-edit
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- apiGroups: [fedjob.dev]
  resources: [federatedjobs]
  verbs: ["get","list","watch","create","update","patch","delete","deletecollection"]
- apiGroups: [fedjob.dev]
  resources: [federatedjobs/status]
  verbs: [get]
- apiGroups: [fedjob.dev]
  resources: [federations]
  verbs: ["get","list","watch","create","update","patch","delete","deletecollection"]
- apiGroups: [fedjob.dev]
  resources: [federations/status]
  verbs: [get]
---
# Source: fedjob/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fedjob-view
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [fedjob.dev]
  resources: [federatedjobs]
  verbs: ["get","list","watch"]
- apiGroups: [fedjob.dev]
  resources: [federatedjobs/status]
  verbs: [get]
- apiGroups: [fedjob.dev]
  resources: [federations]
  verbs: ["get","list","watch"]
- apiGroups: [fedjob.dev]
  resources: [federations/status]
  verbs: [get]
---
# Source: fedjob/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fedjob-operator-jobs
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fedjob-operator-jobs}
subjects:
- kind: ServiceAccount
  name: fedjob-operator
  namespace: fedjob-system
---
# Source: fedjob/templates/rbac.yaml
# In the operator's namespace: the Lease, and the Secret with the key for the credentials of jobs.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fedjob-operator
  namespace: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [fedjob-operator-key]
  verbs: [get]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [fedjob-operator]
  verbs: [get, update]
---
# Source: fedjob/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fedjob-operator
  namespace: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: fedjob-operator}
subjects:
- kind: ServiceAccount
  name: fedjob-operator
  namespace: fedjob-system
---
# Source: fedjob/templates/metrics.yaml
apiVersion: v1
kind: Service
metadata:
  name: fedjob-operator-metrics
  namespace: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
    app.kubernetes.io/component: metrics
spec:
  # One address family, the primary one: with two, Prometheus could scrape each operator twice.
  selector:
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
  ports:
  - {name: metrics, port: 9090, targetPort: metrics, protocol: TCP}
---
# Source: fedjob/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fedjob-operator
  namespace: fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
spec:
  replicas: 1
  # A second one would only wait for the Lease.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: fedjob-operator
      app.kubernetes.io/instance: fedjob
  template:
    metadata:
      labels:
        helm.sh/chart: fedjob-0.7.0
        app.kubernetes.io/version: "0.7.0"
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/part-of: fedjob
        app.kubernetes.io/name: fedjob-operator
        app.kubernetes.io/instance: fedjob
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: fedjob-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: fedjob.invalid/operator:0.7.0
        imagePullPolicy: IfNotPresent
        args:
        - "--jobs={\"aggregator\":{\"image\":\"fedjob.invalid/aggregator:0.7.0\",\"resources\":{\"requests\":{\"cpu\":\"50m\",\"memory\":\"192Mi\"}}},\"client\":{\"image\":\"fedjob.invalid/client:0.7.0\",\"resources\":{\"requests\":{\"cpu\":\"50m\",\"memory\":\"128Mi\"}}},\"clientTorch\":{\"image\":\"fedjob.invalid/client-torch:0.7.0\"},\"code\":{\"image\":\"fedjob.invalid/code:0.7.0\",\"requirements\":true},\"fsGroup\":10001,\"giveWay\":true,\"gpu\":{\"fakeImage\":\"fedjob.invalid/client-torch-cpu:0.7.0\",\"image\":\"fedjob.invalid/client-cuda:0.7.0\",\"resources\":{\"requests\":{\"cpu\":\"2\",\"memory\":\"8Gi\"}}},\"logFormat\":\"text\",\"network\":{\"egress\":null,\"monitoring\":{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"monitoring\"}}},\"operator\":{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"fedjob-system\"}},\"podSelector\":{\"matchLabels\":{\"app.kubernetes.io/instance\":\"fedjob\",\"app.kubernetes.io/name\":\"fedjob-operator\"}}}},\"operatorAccount\":{\"name\":\"fedjob-operator\",\"namespace\":\"fedjob-system\"},\"podSecurity\":\"restricted\",\"releaseAfterSeconds\":600,\"results\":{\"image\":\"fedjob.invalid/server:0.7.0\"},\"template\":{}}"
        - --log-level=info
        - --log-format=text
        env:
        - name: FEDJOB_OPERATOR_IDENTITY
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: FEDJOB_POD_IPS
          valueFrom: {fieldRef: {fieldPath: status.podIPs}}
        ports:
        - {name: health, containerPort: 8080, protocol: TCP}
        - {name: metrics, containerPort: 9090, protocol: TCP}
        startupProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 1
          timeoutSeconds: 3
          failureThreshold: 180
        livenessProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 10
          timeoutSeconds: 10
          failureThreshold: 3
        readinessProbe:
          httpGet: {path: /readyz, port: health}
          periodSeconds: 2
          timeoutSeconds: 3
          failureThreshold: 3
        resources:
          limits:
            cpu: "1"
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {name: home, mountPath: /home/fedjob}
      volumes:
      - name: tmp
        emptyDir: {sizeLimit: 64Mi}
      - name: home
        emptyDir: {sizeLimit: 64Mi}
---
# Source: fedjob/templates/userroles.yaml
# Users who may view, edit or administer a namespace may do the same with its FederatedJobs and Federations. Users who can create
# one can run pods in that namespace, as with a Job.
---
# Source: fedjob/templates/admissionpolicy.yaml
# RBAC cannot limit permissions by label or owner, and creating pods in all namespaces would give access to everything there.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fedjob-operator.fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
spec:
  matchConditions:
  - name: by-the-operator
    expression: request.userInfo.username == "system:serviceaccount:fedjob-system:fedjob-operator"
  matchConstraints:
    resourceRules:
    - {apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"], operations: ["*"], scope: "*"}
    excludeResourceRules:
    - {apiGroups: [fedjob.dev], apiVersions: ["*"], resources: [federatedjobs/status, federations/status], operations: ["*"], scope: "*"}
    - {apiGroups: [fedjob.dev], apiVersions: ["*"], resources: [federatedjobs], operations: [DELETE], scope: "*"}
    - {apiGroups: [""], apiVersions: ["*"], resources: [events], operations: [CREATE], scope: "*"}
  variables:
  - name: isOwn
    expression: >-
      request.resource.group == "fedjob.dev" && oldObject != null || request.namespace == "fedjob-system" &&
      [request.resource.resource, request.name] in [["leases", "fedjob-operator"], ["secrets", "fedjob-operator-key"]]
  - name: objects
    expression: "[object, oldObject].filter(item, item != null)"
  validations:
  - expression: request.resource.group != "fedjob.dev" || oldObject == null || object.spec == oldObject.spec
    message: the operator may not change the spec of a job or federation
  - expression: >-
      request.resource.group != "fedjob.dev" || oldObject != null || (request.resource.resource == "federatedjobs" &&
      object.spec.clientGroups.all(item, has(item.external) && has(item.external.project)))
    message: the operator may only create the jobs of projects
  - expression: >-
      variables.isOwn || (namespaceObject != null && !namespaceObject.metadata.name.startsWith("kube-") &&
      {}.all(key, namespaceObject.metadata.?labels[?key].orValue("") == {}[key]))
    messageExpression: >-
      "FederatedJobs may not run in namespace " + request.namespace +
      ": it is kube-* or lacks labels of the chart's admissionPolicy.namespaceLabels, {}"
  - expression: >-
      variables.isOwn || variables.objects.all(item,
      item.metadata.?labels[?"app.kubernetes.io/managed-by"].orValue("") == "fedjob-operator")
    message: the operator may only write objects with the label app.kubernetes.io/managed-by=fedjob-operator
  # A volume claim may outlive its job, and objects from a backup have no owner.
  - expression: >-
      variables.isOwn || request.resource.resource == "persistentvolumeclaims" || variables.objects.all(item,
      (request.operation == "DELETE" && !has(item.metadata.ownerReferences)) ||
      item.metadata.?ownerReferences.orValue([]).exists(owner, owner.apiVersion.startsWith("fedjob.dev/") &&
      owner.kind in ["FederatedJob", "Federation"] && owner.?controller.orValue(false)))
    message: the operator may only write objects that a FederatedJob controls, or a Federation
---
# Source: fedjob/templates/admissionpolicy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fedjob-operator.fedjob-system
  labels:
    helm.sh/chart: fedjob-0.7.0
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/part-of: fedjob
    app.kubernetes.io/name: fedjob-operator
    app.kubernetes.io/instance: fedjob
spec:
  policyName: fedjob-operator.fedjob-system
  validationActions: [Deny]
