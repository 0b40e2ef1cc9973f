# Values of the chart. README.md lists them, and values.schema.json validates them.

# The coordinator's invitation: --set-file invitation=north.invitation
invitation: ""
# In its place: an existing Secret with the key `invitation`.
invitationSecret: ""

# The steward's decisions. The ConfigMap agent-status shows what to decide on. Removing an entry withdraws it.
decisions:
  # Let a new site register its key before it has consented. It then shows its fingerprint and jobs, but offers nothing.
  join: false
  # The offerDigest of the offer that you consent to.
  offer: ""
  # The fingerprint of the sites' keys, once all sites have the same. Keep an earlier one until its jobs have ended.
  fingerprints: []
  # With fewer than three sites: agree to jobs without secure aggregation.
  withoutSecureAggregation: false
  # The digests of the jobs that you approve.
  jobs: []

# Existing claims with data and pretrained models. The agent and the training pods mount them read-only. For example:
#   patients: {mountPath: /data}
#   scans: {mountPath: /scans, subPath: export, onlyFor: [scans]}     # only jobs on the data set `scans` get this one
claims: {}

# The first draft of the site's policy, which then belongs to the steward of the data. Change it with `fedjob-client set`.
# The agent starts only while these four values agree with the policy, or are empty. But if you consent by
# decisions.offer, and have not edited the policy, new values give a new draft.
# Data sets by name, such as `patients: /data/patients.csv`.
data: {}
# Folders of pretrained models by name, such as `timm/resnet18.a1_in1k: /bases/resnet18`.
bases: {}
# Ask lets jobs bring code or an image, which a person has to approve. A draft's default is Never.
code: ""
# Further options of `fedjob-client join`, such as [--set, statistics.minCell=10].
joinArgs: []

# A whole policy in place of a draft: --set-file policy=site.yaml. Only an upgrade of the release can change it.
policy: ""

# Images that jobs may name: a repository, one digest of it, or a prefix that ends with a slash.
allowedImages: []
# The most GPUs of all training pods together. A job that needs more is refused; one that does not fit yet waits.
maxGpus: 0
# The most pods of one job, which reach each other without TLS. 1 refuses jobs with `nodes`.
maxNodes: 8
# The jobs that can have several pods at the same time; a further one waits. The chart has a NetworkPolicy for each.
multiNodeJobs: 4
# Time without work after which a job's pod is deleted until the site's next turn. null keeps it until the job ends.
idleSeconds: 600
# A LocalQueue of Kueue in this namespace.
queue: ""
# Start training pods without the test of isolation. A job's code may then send the data anywhere.
waiveIsolation: false

# Registry and folder of the two images below. The default does not exist: push the images that `make images` builds to your
# own registry, and set it here.
registry: fedjob.invalid
# Names of pull secrets, for all pods.
imagePullSecrets: []
# For all pods. On OpenShift, the ids are left to the cluster.
podSecurityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}

# The claim with the site's key, policy, approvals, audit log and results. It stays when the release is uninstalled.
state:
  existingClaim: ""
  size: 10Gi
  storageClassName: ""

training:
  # Image of jobs that name none. The default tag is the chart's appVersion; a digest replaces it.
  image: {repository: client-torch, tag: "", digest: ""}
  # The requests of jobs that state none. `limits` are the most for all pods of a job together; a GPU among them is the kind
  # that jobs get, in place of nvidia.com/gpu. For example: limits: {cpu: "16", memory: 64Gi, nvidia.com/mig-1g.5gb: 1}
  resources:
    requests: {cpu: 50m, memory: 256Mi}
  # For each GPU of a pod, if that is more. The limits above cap them. A job with `device: CPU` does not get them.
  gpuResources:
    requests: {cpu: "2", memory: 8Gi}
  # A ResourceClaimTemplate for one GPU in this namespace, if the cluster has dynamic resource allocation.
  gpuClaimTemplate: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  runtimeClassName: ""
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  # The agent refuses Secrets, tokens, host paths and its own claim here.
  extraVolumes: []
  extraVolumeMounts: []

agent:
  # Also the image of the listener and of the probe.
  image: {repository: client, tag: "", digest: ""}
  resources:
    requests: {cpu: 50m, memory: 256Mi}
  # These two also apply to the listener.
  nodeSelector: {}
  tolerations: []
  # Additions such as a proxy or a private CA.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
