"""Reasons for a job's state and its failures: a closed list, with the description and the traits of each."""

from enum import Flag, StrEnum, auto
from typing import Final, Self


class Trait(Flag):
    """Conclusions that the programs draw from a reason."""

    NONE = 0
    ROUTINE = auto()
    """A step of every running job, which needs no explanation."""
    UNREADY = auto()
    """Programs are not ready yet, for no known reason. Such a reason is not a warning."""
    NO_QUORUM = auto()
    """Training waits until more clients are available."""
    BEFORE_PODS = auto()
    """The job has no pods yet."""
    ACTIONABLE = auto()
    """Names something to fix, and is shown before reasons that do not."""
    NO_ROOM = auto()
    """The pod starts once others release their resources."""
    PERMANENT = auto()
    """Waiting does not help."""
    ENDS_JOB = auto()
    """One client with it fails the job at once, even if the others are enough."""
    RAISED = auto()
    """The user's code or data failed. That may be temporary, so it counts as permanent only after some retries."""
    NAMES_CAUSE = auto()
    """Reported as the reason for a lost client, instead of `ClientLost`."""
    NO_MODEL = auto()
    """The aggregator's folder has no usable model: it is not opened again."""
    REPORTED = auto()
    """A program may report it as the reason why it ended."""


_ABOUT_CODE: Final = Trait.BEFORE_PODS | Trait.ACTIONABLE | Trait.NAMES_CAUSE | Trait.REPORTED
"""The traits of a failure to fetch code or to install packages."""


class Reason(StrEnum):
    """Reasons of conditions and phases. Each has a description, what to do about it, and the traits."""

    _value_: str
    description: str
    remedy: str
    """How to fix the cause, with ``NAME`` for the job; empty for healthy reasons."""
    traits: Trait

    def __new__(cls, reason: str, description: str = "", remedy: str = "", traits: Trait = Trait.NONE) -> Self:
        member = str.__new__(cls, reason)
        member._value_ = reason
        member.description = description
        member.remedy = remedy
        member.traits = traits
        return member

    # Healthy
    ACCEPTED = "Accepted", "The manifest is valid, and the indices of the job's clients are fixed.", "", Trait.ROUTINE
    STARTING = "Starting", "The aggregator and the clients are starting.", "", Trait.ROUTINE
    ROUND_IN_PROGRESS = "RoundInProgress", "A round is open: clients train and upload.", "", Trait.ROUTINE
    EVALUATING = "Evaluating", "The round is committed and its model is being evaluated.", "", Trait.ROUTINE
    ROUNDS_COMPLETED = "RoundsCompleted", "All rounds are committed."
    TARGET_REACHED = "TargetReached", "The objective reached `stop.target`."
    NO_IMPROVEMENT = "NoImprovement", "The objective did not improve for `stop.patienceRounds` rounds."
    CONVERGED = "Converged", "The algorithm has its result, such as the estimates of Newton."
    PRIVACY_BUDGET_SPENT = "PrivacyBudgetSpent", "Another round could exceed the budget of differential privacy."
    CLIENTS_READY = "ClientsReady", "Enough clients are ready."
    AGGREGATOR_READY = "AggregatorReady", "The aggregator is ready."
    GPUS_USED = "GpusUsed", "The pods that requested a GPU compute on it."
    AGGREGATOR_RELEASED = (
        "AggregatorReleased",
        "The job is finished and its aggregator has no pod; `fedjob model pull` starts it again.",
    )
    SUSPENDING = "Suspending", "`spec.suspend` is true; pods are being deleted."
    SUSPENDED = "Suspended", "`spec.suspend` is true and all pods are gone."
    RESUMED = "Resumed", "`spec.suspend` was set to false."
    CHECKING_DESTINATION = (
        "CheckingDestination",
        "A pod tests whether it can write to `spec.results`, before the job's other pods start.",
        "",
        Trait.ROUTINE | Trait.BEFORE_PODS,
    )
    WRITING_RESULTS = "WritingResults", "The training has ended, and a pod writes to `spec.results`.", "", Trait.ROUTINE
    WRITTEN = "Written", "The pod for `spec.results` has written its files, and ends.", "", Trait.REPORTED
    PREPARING_CODE = (
        "PreparingCode",
        "A pod without GPUs makes the bundle of `spec.code` and its packages, before the job's other pods start.",
        "",
        Trait.ROUTINE | Trait.BEFORE_PODS,
    )
    # Waiting
    REPOSITORY_UNREACHABLE = (
        "RepositoryUnreachable",
        "There is no repository at `code.git.url`, or its server does not answer.",
        "Correct the URL. If the chart's `networkPolicy.egress` is set, it has to include the server.",
        _ABOUT_CODE,
    )
    REPOSITORY_ACCESS_DENIED = (
        "RepositoryAccessDenied",
        (
            "The Secret in `code.git.secretName` is missing or incomplete, or the server refuses the request. Many "
            "servers also answer so if the repository does not exist."
        ),
        "Create or correct the Secret, or correct the URL. The job tries again by itself.",
        _ABOUT_CODE,
    )
    BUNDLE_UNAVAILABLE = (
        "BundleUnavailable",
        "A pod cannot download or store the job's bundle of code and packages.",
        "Give the volume in the message more room, or let the job's pods reach each other and the cluster's DNS.",
        Trait.ACTIONABLE | Trait.NAMES_CAUSE | Trait.REPORTED,
    )
    COMMIT_NOT_FOUND = (
        "CommitNotFound",
        "The repository lacks `code.git.commit`.",
        "Push the commit, or correct its hash.",
        _ABOUT_CODE,
    )
    INVALID_CODE = (
        "InvalidCode",
        "The code lacks the folder or the script that the job names, or is too large.",
        "Correct `code.git.path`, the commit, or `trainer`.",
        _ABOUT_CODE,
    )
    INVALID_REQUIREMENTS = (
        "InvalidRequirements",
        (
            "The file in `code.requirements` is missing or invalid, or does not fit the image. Or the job's code "
            "imports a library that is missing or fails."
        ),
        "Correct the line in the message, and name the new commit.",
        _ABOUT_CODE,
    )
    CANNOT_INSTALL_PACKAGES = (
        "CannotInstallPackages",
        "No versions meet `code.requirements`, a package cannot be built, or the index does not answer.",
        (
            "Correct the name or loosen the version in the message, and apply the new commit or submit again. "
            "`fedjob logs NAME --role code` has all of uv's output."
        ),
        _ABOUT_CODE,
    )
    DATA_CLAIM_UNUSABLE = (
        "DataClaimUnusable",
        "The PersistentVolumeClaim in `data.claimName` does not exist, or the job's pods could not mount it.",
        "Create the claim in the job's namespace, or correct its name. The job then starts by itself.",
        Trait.BEFORE_PODS,
    )
    CANNOT_WRITE_RESULTS = (
        "CannotWriteResults",
        (
            "The destination in `spec.results` refuses files, or the pod that writes them cannot run. A job that has "
            "trained keeps its model and tries again; any other fails after `startupDeadlineSeconds`."
        ),
        (
            "Correct the destination or its credentials, or change or remove `spec.results`. See "
            "`fedjob logs NAME --role results`."
        ),
        Trait.BEFORE_PODS | Trait.REPORTED,
    )
    WAITING_FOR_CLIENTS = (
        "WaitingForClients",
        (
            "Fewer clients are ready than the job needs; it continues when they are back. An external client may "
            "have a wrong address, token or certificate, which only the log at its site shows."
        ),
        "The message has the clients and what they wait for. See `fedjob logs NAME --role client`.",
        Trait.UNREADY | Trait.NO_QUORUM,
    )
    PROVISIONING = "Provisioning", "The participants of the round are starting.", "", Trait.ROUTINE
    INITIAL_MODEL_PENDING = (
        "InitialModelPending",
        "The job in `model.initFrom` does not exist yet, has not finished, or does not serve its model now.",
        (
            "Create or resume the other job, wait until it has finished, or use `checkpoint: Round` with a round that "
            "it has committed."
        ),
        Trait.BEFORE_PODS,
    )
    AWAITING_APPROVAL = (
        "AwaitingApproval",
        (
            "Too few sites of the federation have approved the job and have capacity to run it. No deadline runs "
            "meanwhile."
        ),
        "The message says what each site lacks. A site sees the job with `fedjob-client jobs`.",
        Trait.BEFORE_PODS,
    )
    WAITING_AT_SITE = (
        "WaitingAtSite",
        (
            "The job needs a site whose training pod waits in a queue, for a GPU, a node or its image, or is still "
            "starting. This uses no attempts and no deadlines."
        ),
        "The job continues by itself. The site sees the details with `fedjob-client jobs`.",
        Trait.BEFORE_PODS | Trait.ACTIONABLE,
    )
    HUB_UNREACHABLE = (
        "HubUnreachable",
        "The hub of the federation does not answer, or answers with an error; the job continues when it is back.",
        "Start the hub with `fedjob federation serve`. On a cluster, see `kubectl get federations`.",
        Trait.BEFORE_PODS | Trait.NO_QUORUM,
    )
    FEDERATION_NOT_FOUND = (
        "FederationNotFound",
        "The federation in `external.federation` does not exist.",
        "Correct the name, or create it: with `fedjob federation serve`, or as a Federation in the job's namespace.",
        Trait.BEFORE_PODS | Trait.NO_QUORUM,
    )
    FEDERATION_EMPTY = (
        "FederationEmpty",
        "The federation has no sites.",
        "Invite sites with `fedjob federation invite`. On a cluster the job then continues.",
        Trait.BEFORE_PODS,
    )
    UNKNOWN_SITE = (
        "UnknownSite",
        "A name in `external.members` is not a site of the federation.",
        "Correct the name, or invite the site with `fedjob federation invite`.",
        Trait.BEFORE_PODS,
    )
    AGGREGATOR_STARTING = (
        "AggregatorStarting",
        "The aggregator is starting.",
        "Wait. If it keeps stopping, see `fedjob logs NAME --role aggregator`.",
        Trait.UNREADY,
    )
    AGGREGATOR_UNREACHABLE = (
        "AggregatorUnreachable",
        "The aggregator does not answer.",
        "See `fedjob logs NAME --role aggregator`, and whether a NetworkPolicy blocks the operator.",
    )
    AGGREGATOR_FAILING = (
        "AggregatorFailing",
        "The aggregator answers with an error; its log has the traceback.",
        "See `fedjob logs NAME --role aggregator`. The operator keeps trying.",
    )
    LEADER_LOST = (
        "LeaderLost",
        "The leading aggregator is gone or does not answer; a standby is about to take over.",
        "Nothing to do: a standby replaces it within seconds.",
    )
    WAITING_FOR_STANDBYS = (
        "WaitingForStandbys",
        "Too few aggregators answer, or they lack committed rounds; no standby can become the leader.",
        "Restore the pods and volumes of the aggregators: `kubectl get pods -l fedjob.dev/role=aggregator`.",
    )
    REPLICATION_PENDING = (
        "ReplicationPending",
        "A round is stored on the leader, and waits until enough aggregators have it.",
        "Restore the standbys in `status.aggregator.standbys`.",
    )
    QUORUM_LOST = (
        "QuorumLost",
        "A round got fewer reports than `minReports` in all its attempts.",
        (
            "The message has the failed clients with the reason. With `onQuorumLoss: Wait`, the job continues when "
            "enough clients are ready. Or start a new job with a lower `minReports` or a higher `deadlineSeconds`."
        ),
        Trait.NO_QUORUM,
    )
    CHECKPOINT_FAILED = (
        "CheckpointFailed",
        "The checkpoint cannot be written, for example because the disk is full. The write is retried.",
        "Free space on the disk or enlarge the volume. The aggregator tries again; the previous checkpoint is intact.",
        Trait.REPORTED,
    )
    EVALUATION_FAILED = (
        "EvaluationFailed",
        "An evaluation has failed or is late.",
        (
            "See `fedjob logs NAME`, for an evaluator with `--role evaluator`. A job with an `objective` or `rounds: 0`"
            " waits or fails; correct the cause or remove the objective, and resume it. Any other job trains on."
        ),
    )
    UNSCHEDULABLE = (
        "Unschedulable",
        "No node has room for a pod; see the scheduler's message.",
        "Lower the requests in `template` or `gpus`, or add nodes or tolerations.",
        Trait.ACTIONABLE | Trait.NO_ROOM,
    )
    GPU_UNAVAILABLE = (
        "GpuUnavailable",
        "A client that holds or requires a GPU has computed on the CPU, or no node has a free GPU.",
        (
            "If the pod has no node, wait for a free GPU, or see `fedjob doctor`. If it has ended, check its driver "
            "and its image. To train on the CPU, as with fake GPUs, set `device: CPU` in the client group; suspend a "
            "job that has begun round 1 for that. See the guide to GPUs."
        ),
        Trait.ACTIONABLE | Trait.NO_ROOM | Trait.REPORTED,
    )
    GIVING_WAY = (
        "GivingWay",
        "The job lacks GPUs, and leaves those that it has to another job, which may then train. This is no failure.",
        "Nothing to do: its pods return within a minute, and the job continues once they find GPUs.",
        Trait.BEFORE_PODS | Trait.NO_QUORUM,
    )
    GPU_UNUSED = (
        "GpuUnused",
        "A client computes on only some of its GPUs; the message has the cause.",
        "Use a trainer that works on several GPUs, or lower `gpus`. See the guide to GPUs.",
    )
    QUOTA_EXCEEDED = (
        "QuotaExceeded",
        "The namespace's quota does not allow another pod, or a PersistentVolumeClaim, Secret or Service for it.",
        "Raise the quota that the message names, free some of it, or use fewer clients or lower requests.",
        Trait.ACTIONABLE | Trait.NO_ROOM,
    )
    IMAGE_PULL_FAILED = (
        "ImagePullFailed",
        "An image cannot be pulled: its name, its registry or the pull secret is wrong.",
        (
            "Correct the name of the image, or the pull secrets in `template.spec.imagePullSecrets`. On kind, run "
            "`kind load docker-image`."
        ),
        Trait.ACTIONABLE,
    )
    CONTAINER_CANNOT_RUN = (
        "ContainerCannotRun",
        "A container cannot be started, for example because its image lacks the program.",
        (
            "Build the image `FROM` fedjob's image, or include the program. If the container would run as root, end "
            "its Dockerfile with a numeric `USER`, or set `securityContext.runAsUser` in `template`."
        ),
        Trait.ACTIONABLE,
    )
    CONFIG_MISSING = (
        "ConfigMissing",
        "A container's environment needs a Secret, a ConfigMap or a key that does not exist.",
        "Create the Secret, ConfigMap or key in the job's namespace. The pod then starts by itself.",
        Trait.ACTIONABLE,
    )
    WAITING_FOR_CONTAINER = (
        "WaitingForContainer",
        "An init container has not finished, or a sidecar is not ready.",
        "If this takes too long, see what that container waits for: `fedjob logs NAME`.",
        Trait.UNREADY,
    )
    INIT_CONTAINER_FAILED = (
        "InitContainerFailed",
        "An init container ended with an error.",
        "Correct the init container in `template`, or provide what it lacks; `fedjob logs NAME` has its log.",
        Trait.ACTIONABLE,
    )
    SIDECAR_FAILED = (
        "SidecarFailed",
        "A sidecar has ended or keeps crashing, so its pod is not ready.",
        (
            "Correct the sidecar in `template`, or in the webhook that adds it; `fedjob logs NAME` has its log. A "
            "container that is meant to end belongs in `initContainers`."
        ),
        Trait.ACTIONABLE,
    )
    VOLUME_UNAVAILABLE = (
        "VolumeUnavailable",
        (
            "A PersistentVolumeClaim that a pod needs does not exist or has no volume. This is normal for a short "
            "time while a new volume is provisioned."
        ),
        (
            "Correct the name of the claim or the StorageClass. `fedjob doctor` shows whether the cluster has a "
            "default StorageClass."
        ),
        Trait.ACTIONABLE,
    )
    VOLUME_MOUNT_FAILED = (
        "VolumeMountFailed",
        "A node cannot mount a volume; see the kubelet's message.",
        "Create the missing ConfigMap or Secret, or repair the share or driver. The job continues within two minutes.",
        Trait.ACTIONABLE,
    )
    NODE_UNREACHABLE = (
        "NodeUnreachable",
        "The node of a pod is unreachable; a pod with its own volume waits for the node.",
        (
            "Restore the node. If it will not return, run `kubectl delete node NODE`, or taint it with "
            "`node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` once you are sure that it is off."
        ),
        Trait.ACTIONABLE,
    )
    POD_REFUSED = (
        "PodRefused",
        "The API server or the kubelet refused a pod.",
        "The message has the rule that the pod violates. Change `template`, or ask the owner of the namespace.",
        Trait.ACTIONABLE,
    )
    INVALID_POD_TEMPLATE = (
        "InvalidPodTemplate",
        "The API server would refuse the pods of a template.",
        (
            "Correct the field in the message; after round 1, suspend the job first. An administrator can allow what "
            "the Pod Security Standard `restricted` forbids (`jobs.podSecurity`)."
        ),
        Trait.ACTIONABLE,
    )
    # Failures of processes
    CLIENT_LOST = (
        "ClientLost",
        "A client failed more than `backoffLimit` times, or an external client sent no heartbeat for 30 s.",
        (
            "See `fedjob logs NAME --role client`. The job continues if `minClients` are left. To replace the client, "
            "stop and resume the job. An external client takes part again when it returns."
        ),
    )
    CLIENT_SILENT = (
        "ClientSilent",
        "A client has given no sign of life for 60 s: its process is stopped or frozen, or its network is cut.",
        (
            "Check its node or its site, or delete its pod. With `roundPolicy.onSilence: LeaveOut` the job goes on "
            "without it, until it speaks again."
        ),
    )
    LATE_JOINER = (
        "LateJoiner",
        "A client was not ready at the start of a job that refuses late joiners.",
        "Start the client earlier, raise `joinWaitSeconds`, or accept late joiners.",
    )
    CRASHED = (
        "Crashed",
        "A process exited unexpectedly.",
        "See `fedjob logs NAME`.",
        Trait.REPORTED,
    )
    TERMINATED = (
        "Terminated",
        "A pod was stopped because of its own probe, hook or deadline, or it ended without an error or a known cause.",
        (
            "Check the probes, hooks, `activeDeadlineSeconds` and `command` in `template`. The Events of the pod may "
            "say more: `kubectl get events`."
        ),
        Trait.ACTIONABLE,
    )
    OOM_KILLED = (
        "OOMKilled",
        "A process was killed because it used more memory than its limit.",
        (
            "Raise the memory limit in `template`. On one machine, use fewer clients or examples: each client has its "
            "data and a few copies of the model."
        ),
        Trait.ACTIONABLE | Trait.NAMES_CAUSE,
    )
    GPU_OUT_OF_MEMORY = (
        "GpuOutOfMemory",
        "The memory of a GPU is too small for a client's training, even in small batches.",
        "Use fewer clients on this GPU, or stop other programs that use it.",
        Trait.ACTIONABLE | Trait.REPORTED,
    )
    GPU_FAILED = (
        "GpuFailed",
        "A kernel or the GPU itself failed; the client is restarted.",
        (
            "If it happens again, check `nvidia-smi` and the kernel log of the node (`Xid`), and use `device: CPU` "
            "until it is solved."
        ),
        Trait.ACTIONABLE | Trait.REPORTED,
    )
    EVICTED = (
        "Evicted",
        "The cluster has taken a pod away, as in a drain or a node's shutdown, or the pod exceeded its storage limit.",
        "Nothing to do: a pod that the cluster takes away does not count as a failure.",
        Trait.ACTIONABLE,
    )
    FOLDER_IN_USE = (
        "FolderInUse",
        "Another process uses the aggregator's folder. The start is retried.",
        (
            "The other process may still be stopping. If waiting does not help, stop that process, or use another "
            "folder or volume."
        ),
        Trait.ACTIONABLE | Trait.REPORTED,
    )
    UNSUPPORTED_FORMAT = (
        "UnsupportedFormat",
        "The aggregator's folder has a format that its version of fedjob does not read; nothing in it was changed.",
        "Suspend the job, name the image that wrote the volume in `aggregator.template`, and resume.",
        Trait.ACTIONABLE | Trait.REPORTED,
    )
    DATA_ERROR = (
        "DataError",
        "A client cannot read its data, or has a copy of another's.",
        (
            "Correct the file in the message, or `data`. On a cluster the round is repeated; the job fails after "
            "`maxAttempts` errors."
        ),
        Trait.ACTIONABLE | Trait.PERMANENT | Trait.RAISED | Trait.NAMES_CAUSE | Trait.REPORTED,
    )
    TRAINER_ERROR = (
        "TrainerError",
        "A trainer raised an exception.",
        (
            "Correct your code: the message has file and line, `fedjob logs NAME` the traceback. On a cluster the "
            "round is repeated with a new trainer; the job fails after `maxAttempts` exceptions. A member's "
            "traceback stays at its site, so ask the site for its log."
        ),
        Trait.ACTIONABLE | Trait.PERMANENT | Trait.RAISED | Trait.NAMES_CAUSE | Trait.REPORTED,
    )
    TOKEN_SHARED = (
        "TokenShared",
        ("Two programs used the token of one external client at the same time; only the newer one takes part."),
        "If the owner did not start both programs, give that client a new token.",
        Trait.ACTIONABLE,
    )
    REFUSED_BY_SITE = (
        "RefusedBySite",
        "The policy of a client's site does not allow the job or a training; the message names the rule.",
        "Change the job, or ask the owner of the client to change `site.yaml` or the client's options.",
        Trait.ACTIONABLE | Trait.PERMANENT | Trait.NAMES_CAUSE | Trait.REPORTED,
    )
    REFUSED_BY_PROJECT = (
        "RefusedByProject",
        "The sites of a project have found that the analysis breaks one of its rules, such as that on small groups.",
        "Change the analysis as the message says, or ask the sites' stewards for an exception.",
    )
    TRIAL_PASSED = (
        "TrialPassed",
        "The job only asked a project's sites for their verdict on a listed analysis, and they would accept it.",
        "Run the analysis with `fit`.",
    )
    CANCELLED = (
        "Cancelled",
        "The researcher or the coordinator has cancelled an analysis of a project.",
        "Ask for the analysis again if you still need it.",
    )
    # Failures of rounds
    DEADLINE_EXCEEDED = (
        "DeadlineExceeded",
        "A participant sent no valid update before the deadline of the round.",
        "With too few reports, the round is repeated. Raise `deadlineSeconds`, or set `overSelect` or `minReports`.",
    )
    NON_FINITE_UPDATE = (
        "NonFiniteUpdate",
        "A client's update has NaN or infinite values.",
        (
            "If only one client has them, or after its first step, check its data. Otherwise lower `learningRate`, and "
            "scale the features."
        ),
        Trait.PERMANENT,
    )
    UPDATE_REFUSED = (
        "UpdateRefused",
        "A client's update was refused; the message has the error code.",
        (
            "`value-out-of-range`: lower `learningRate`. `wrong-shape` or `wrong-names`: the clients have different "
            "models, perhaps because their data have other numbers of features or classes (`data.parameters.classes`)."
        ),
        Trait.PERMANENT,
    )
    STRATEGY_FAILED = (
        "StrategyFailed",
        "The strategy raised an exception, or returned values that are not finite.",
        (
            "Try a smaller `serverLearningRate`. For your own strategy, see `fedjob logs NAME --role aggregator`. "
            "Committed models are not affected."
        ),
        Trait.PERMANENT,
    )
    TRANSFER_FAILED = (
        "TransferFailed",
        "A client gave up a download or an upload; the message has the cause.",
        (
            "Check the network, and the log and limits of any proxy at the address in the message. If the transfer is "
            "only slow, raise `deadlineSeconds`."
        ),
    )
    NON_FINITE_METRIC = (
        "NonFiniteMetric",
        "A metric is not a finite number and was left out.",
        "Usually the training diverges: lower `learningRate`.",
    )
    # Failures of the job
    INVALID_SPEC = (
        "InvalidSpec",
        "The manifest contradicts itself.",
        "Correct the field in the message, and start a new job. A pending job on a cluster can also be edited.",
        Trait.ACTIONABLE | Trait.PERMANENT | Trait.REPORTED,
    )
    REJECTED_BY_SITE = (
        "RejectedBySite",
        "A person has rejected the job at a site that the job needs.",
        "Agree on the analysis with that site, or start a new job whose `external.members` leaves it out.",
    )
    SITE_REMOVED = (
        "SiteRemoved",
        "A site that the job needs was removed, has left, or has changed its key during secure aggregation.",
        "Start a new job. For secure aggregation, the sites first confirm the new list of keys.",
    )
    CHECKPOINT_LOST = (
        "CheckpointLost",
        (
            "The newest checkpoint is damaged, or the aggregator has fewer committed rounds than the job's status "
            "records. Committed rounds are never repeated."
        ),
        "Restore the folder or volume, and resume the job. Or start a new one, with `initFrom` if you have a model.",
        Trait.NO_MODEL | Trait.REPORTED,
    )
    CANNOT_CONTINUE = (
        "CannotContinue",
        (
            "The job has `storage.continueFrom` or was restored, but a PersistentVolumeClaim of its aggregators or "
            "clients is missing, cannot be identified, or was written with another spec."
        ),
        "Restore or name the claim as the message says, or create the job again with the spec of the earlier one.",
        Trait.BEFORE_PODS,
    )
    VOLUME_IN_USE = (
        "VolumeInUse",
        (
            "The PersistentVolumeClaim in `storage.continueFrom`, or of a restored job, still belongs to another job, "
            "or to its aggregator."
        ),
        "Delete the other job if its claim is retained; this one starts when the other's aggregator has ended.",
        Trait.BEFORE_PODS,
    )
    FOREIGN_VOLUME = (
        "ForeignVolume",
        "The aggregator's folder belongs to another job.",
        "Use another `storage.claimName` or `--dir`. To continue the other job, use `storage.continueFrom`.",
        Trait.ACTIONABLE | Trait.NO_MODEL | Trait.REPORTED,
    )
    DIVERGED = (
        "Diverged",
        "The loss has grown tenfold or is not finite, or a weight has outgrown float16. The best model is kept.",
        (
            "Start a new job with a lower `learningRate`. If there is a best model, `initFrom` starts from it. "
            "If only the last loss is too high, you can also raise `rounds`."
        ),
    )
    MODEL_UNCHANGED = (
        "ModelUnchanged",
        "All updates of a job were zero, or a trainer has sent neither a change nor metrics in a round.",
        "Correct the trainer as the message says. For a script, `fedjob check` finds this beforehand.",
        Trait.ENDS_JOB,
    )
    UNSCALED = (
        "Unscaled",
        "A built-in model would train on values that are too large for its learning rate.",
        "Start a new job with the dataset `table` or `data.parameters.scale`. This one needs a lower `learningRate`.",
        Trait.PERMANENT | Trait.ENDS_JOB | Trait.REPORTED,
    )
    CHANNEL_LOST = (
        "ChannelLost",
        "At every client of a round, values of your algorithm's channel or of your model were too small for the sums.",
        "Scale them up, a channel by multiplying in `contribute` and dividing in `update`, and start a new job.",
        Trait.ENDS_JOB,
    )
    MIXED_CODE = (
        "MixedCode",
        "Clients of one group have answered the same round with different versions of the trainer or algorithm.",
        "Install one version at all of them, and start a new job. Clients that need other code get their own group.",
    )
    SETTING_IGNORED = (
        "SettingIgnored",
        "Your trainer did not read a setting of the manifest, so the setting had no effect.",
        "Read the setting in the trainer, or remove it from the manifest and start a new job.",
    )
    NEGATIVE_VARIANCE = (
        "NegativeVariance",
        "The strategy has made a tensor negative that seems to be a variance, such as BatchNorm's.",
        "Name the running means and variances in the trainer's `statistic_tensors`, and start a new job.",
    )
    SCRIPT_FAULT = (
        "ScriptFault",
        "A script trains or evaluates something else than the job's model, or does not fit its stored state.",
        "Correct the script or the manifest as the message says. `fedjob check` finds most such faults beforehand.",
        Trait.PERMANENT | Trait.ENDS_JOB | Trait.REPORTED,
    )
    TABLE_MISMATCH = (
        "TableMismatch",
        "The data check found that the tables do not fit together; nothing was trained.",
        "Correct the file or the setting in the message, and start a new job. `fedjob check` lists all findings.",
    )
    CLIENTS_DISAGREE = (
        "ClientsDisagree",
        "Clients or the evaluator number their classes differently, or have different base models.",
        (
            "Number the classes from one list, or use the dataset `images`; give all sites the same base model. Then "
            "start a new job."
        ),
        Trait.PERMANENT | Trait.ENDS_JOB,
    )
    STATE_LOST = (
        "StateLost",
        "A client lacks the state that its last training has left, or has an older copy.",
        (
            "Restore the client's state directory or claim, and continue the job. Without it, start a new job with "
            "`model.initFrom`."
        ),
        Trait.PERMANENT | Trait.ENDS_JOB,
    )
    STATE_NOT_KEPT = (
        "StateNotKept",
        "A client keeps state between rounds, but its pod has no volume for it.",
        "Set `clientState.persistent` to true.",
        Trait.ACTIONABLE | Trait.PERMANENT | Trait.ENDS_JOB | Trait.NAMES_CAUSE | Trait.REPORTED,
    )
    STATE_NOT_STORABLE = (
        "StateNotStorable",
        "A trainer keeps something that a restart would lose, such as a generator, or a global that its training uses.",
        (
            "Keep the state in `self`. List attributes on which no later round depends in the class's `transient`, or "
            "inherit from `Stateful`."
        ),
        Trait.PERMANENT | Trait.ENDS_JOB,
    )
    COLLINEAR_COLUMNS = (
        "CollinearColumns",
        "Some columns are linear combinations of others, so the strategy Newton cannot estimate their effects.",
        "Start a new job with one of them in `data.parameters.ignore`, or with `strategy.parameters.omitInestimable`.",
    )
    SEPARATION = (
        "Separation",
        (
            "Some columns predict the outcome of some rows perfectly, so the estimates of the strategy Newton grow "
            "without bound."
        ),
        "Start a new job with them in `data.parameters.ignore`, or with `strategy.parameters.omitInestimable`.",
    )
    PRIVACY_BUDGET_TOO_SMALL = (
        "PrivacyBudgetTooSmall",
        "The first round would exceed the budget of differential privacy.",
        (
            "Raise `noiseMultiplier` to the value that `fedjob check` prints, or raise `maxEpsilon`. Only a site "
            "can change the budget in its policy."
        ),
        Trait.PERMANENT,
    )
    SEAL_BROKEN = (
        "SealBroken",
        (
            "A sum of secure aggregation may have been read, but cannot be completed with the same inputs. A second "
            "sum with other inputs would reveal too much."
        ),
        (
            "Continue from the last model in a new job. Keep the clients' state folders (`spec.clientState`): a "
            "training that is repeated, for example on another type of CPU, may give a slightly different update."
        ),
        Trait.PERMANENT,
    )
    NOT_CONVERGED = (
        "NotConverged",
        "An algorithm that stops by itself, such as Newton, had not reached its result by the last round.",
        "Raise `rounds`, and the job goes on. Or start a new job with `strategy.parameters.ridge`.",
    )
    INITIAL_MODEL_LOST = (
        "InitialModelLost",
        "The checkpoint in `model.initFrom` was deleted or has changed.",
        "Use a checkpoint that the other job keeps: one of the two newest, the best, or one of `keepEveryRounds`.",
    )
    ARCHITECTURE_MISMATCH = (
        "ArchitectureMismatch",
        "The checkpoint in `model.initFrom` has other tensors than the model: names, shapes or types.",
        "Use `model.name` and `model.parameters` of the job that created the checkpoint.",
        Trait.PERMANENT,
    )
    STARTUP_DEADLINE_EXCEEDED = (
        "StartupDeadlineExceeded",
        "The job did not start within `startupDeadlineSeconds`.",
        (
            "The message has the missing pods. On a cluster the job releases its pods and GPUs for a while and tries "
            "again."
        ),
        Trait.BEFORE_PODS,
    )
    ACTIVE_DEADLINE_EXCEEDED = (
        "ActiveDeadlineExceeded",
        "The job ran longer than `activeDeadlineSeconds`.",
        "Raise `activeDeadlineSeconds`, and the job goes on.",
    )
    STOPPED = (
        "Stopped",
        "The training session was stopped by a request.",
        "Start another session: it continues with the last model.",
    )
    OTHER_RELEASE = (
        "OtherRelease",
        "Another release began the job, and replacing its pods could lose something. They are left as they are.",
        "Take the step in the message. Before an upgrade, `fedjob doctor` names such jobs.",
        Trait.ACTIONABLE,
    )
    PROTOCOL_MISMATCH = (
        "ProtocolMismatch",
        "A program is from another version of fedjob, with a different protocol.",
        "Use programs and images of one version.",
        Trait.ACTIONABLE | Trait.PERMANENT | Trait.NAMES_CAUSE | Trait.REPORTED,
    )


def _having(trait: Trait) -> frozenset[Reason]:
    return frozenset(reason for reason in Reason if reason.traits & trait)


HEALTHY: Final = frozenset(reason for reason in Reason if not reason.remedy)
ROUTINE: Final = _having(Trait.ROUTINE)
UNREADY: Final = _having(Trait.UNREADY)
NO_QUORUM: Final = _having(Trait.NO_QUORUM)
BEFORE_PODS: Final = _having(Trait.BEFORE_PODS)
ACTIONABLE: Final = _having(Trait.ACTIONABLE)
NO_ROOM: Final = _having(Trait.NO_ROOM)
PERMANENT: Final = _having(Trait.PERMANENT)
ENDS_JOB: Final = _having(Trait.ENDS_JOB)
RAISED: Final = _having(Trait.RAISED)
NAMES_CAUSE: Final = _having(Trait.NAMES_CAUSE)
NO_MODEL: Final = _having(Trait.NO_MODEL)
REPORTED: Final = _having(Trait.REPORTED)
