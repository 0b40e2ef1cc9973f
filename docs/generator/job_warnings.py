"""The reference of the warnings in a job's status."""

from typing import Final

from generator.markdown import code, page, table

WARNINGS: Final = {
    "Training": {
        "NoExamples": "A client has no training examples, so its weight is 0.",
        "ZeroUpdate": (
            "A client with examples did not change the model, but reports metrics, so it may have converged. With "
            "secure aggregation, the job notices only a total of zero. Without metrics, it fails with `ModelUnchanged`."
        ),
        "Rounded": (
            "Updates are rounded to multiples of 2^-30 and to the model's type. For some tensor, this changes the "
            "update by more than 1 % of its largest entry. The same holds for the channels of an algorithm, which the "
            "client's log then names."
        ),
        "UpdatesCut": (
            "With [`updateType`](../operate/sizing.md#two-to-eight-bits), the updates of a tensor were several times "
            "as large as in the round before, and its grid cut them off. Their mean is scaled up for that, but has "
            "lost detail."
        ),
        "UpdatesNotSmaller": (
            "[`updateType`](../operate/sizing.md) rounds the updates, but their masked uploads stay as large: with "
            "`Float16`, `clipNorm`, site code or differential privacy for clients. An integer type still shrinks the "
            "downloads, unless the algorithm has site code."
        ),
        "SecretNoise": "A trainer [adds secret noise](../training/trainer.md), so the model is not reproducible.",
        "NotDeterministic": (
            "PyTorch has [no deterministic kernel](../operate/gpus.md) for an operation, or a setting prevents its "
            "use, so the model may not be reproducible."
        ),
        "CodeIncomplete": (
            "The pods lack submodules, files in Git LFS or broken links of [the commit](../operate/code.md)."
        ),
        "DataChanged": "A client's files changed during the job. A study fails if a site reads them again.",
        "CodeChanged": "A client's code changed during the job.",
        "CodeDiffers": (
            "A client's code differs from that of another group or round. Within one group and round, that fails the "
            "job with `MixedCode`."
        ),
        "TextsTruncated": "A pretrained model has truncated some texts at `maxLength`.",
        "NothingLearned": "A pretrained model ends hardly better than guessing.",
        "ScheduleChanged": (
            "`rounds` was changed under the schedule `Cosine`. The remaining rounds follow the new length, so the "
            "model differs from that of a job which had this length from the start."
        ),
        "BudgetRestarted": (
            "The budget of differential privacy does not cover the model in `model.initFrom`. If that model was "
            "trained on the same data, add its epsilon and delta to this job's. To train on within one budget, raise "
            "`rounds` of the first job instead."
        ),
    },
    "Evaluation": {
        "MetricNotFinite": "A metric is NaN or infinite at some clients, so the job's value describes only the others.",
        "UnweightedEvaluation": (
            "The job does not know [a client's number of held-out examples](../training/pytorch.md), and cannot "
            "weight its metrics."
        ),
    },
    "Studies": {
        "SiteConfounds": (
            "A coefficient of a regression changes when each site gets its own intercept. To [adjust for the "
            "site](../studies/regression.md), add the term `.site` to a formula."
        ),
        "NoEstimate": (
            "A term of a regression has no estimate, for example because its column is constant or collinear."
        ),
        "DoubtfulFit": (
            "A regression has converged, but its estimates or intervals are unreliable, for example because the "
            "outcome varies more than the model assumes."
        ),
        "Study": (
            "A study with a [formula](../studies/formulas.md) has a warning about its data or results. `fedjob "
            "report` shows all such warnings."
        ),
    },
    "Sites and clusters": {
        "SiteMissing": (
            "A round lacks a site of the federation. To wait for more sites, raise `minClients` and "
            "`roundPolicy.minReports`."
        ),
        "ClientLeftOut": (
            "A round has gone on without a [frozen client](../concepts/reliability.md#frozen-clients), as "
            "`roundPolicy.onSilence: LeaveOut` allows."
        ),
        "RoundNotCompared": (
            "A round was evaluated by other clients than the best model, or not at all, so the two [were not compared]"
            "(../training/jobs.md#which-rounds-are-compared). The message names the last such round."
        ),
        "RarelyCounted": (
            "Clients are selected, but their updates [hardly ever count](../operate/monitoring.md#clients-that-never-"
            "count). The warning is withdrawn if they catch up."
        ),
        "UpdateNotDelivered": (
            "A round lacks a client's update, because [a download or upload failed](../operate/troubleshooting.md)."
        ),
        "NonFiniteUpdate": (
            "A client's update had NaN or infinite values, and the job has gone on without it. The message names the "
            "client and its local step."
        ),
        "EvaluationNotDelivered": "An evaluation is incomplete, because a download or upload failed.",
        "VolumeTooSmall": (
            "`aggregator.storage.size`, or under secure aggregation `clientState.size`, is too small for the model. "
            "The message has the size that is needed, and stays if you expand the claim. "
            "See [Sizing the volume](../operate/storage.md)."
        ),
        "MemoryTooSmall": (
            "The memory limit of the aggregator or of a client is too small for the model. The message has the size "
            "that is needed. See [Sizing](../operate/sizing.md)."
        ),
        "EditIgnored": (
            "An edit has passed the API server, and has no effect: its field is fixed by now, or the job has ended and "
            "cannot go on. Undo it, or start a new job."
        ),
    },
}
"""The meaning of each warning, by section. A test compares the names with those in the source."""


def job_warnings() -> str:
    """Return the page."""
    blocks = []
    for title, meanings in WARNINGS.items():
        rows = [(code(name), meanings[name]) for name in sorted(meanings)]
        blocks += [f"## {title}", table(("warning", "meaning"), rows)]
    return page(
        "Warnings",
        "A warning does not stop a job, but says that the result may not be what you intended. It appears with its "
        "remedy in `fedjob run`, `fedjob describe`, the report, the model card and `status.warnings`. `kubectl get` "
        "lists the names, with `Data` for the warnings about the clients' files. If a job waits or fails, see "
        "[Reasons](reasons.md).",
        *blocks,
        "## Ignored settings",
        "In round 1, the job checks that your trainer reads `partition`, `maxTrainSamples` and FedProx's `mu` if the "
        "manifest has them. It does the same for `epochs`, `localSteps`, `batchSize`, `learningRate`, `optimizer`, "
        "`mixedPrecision`, `maxGradNorm` and `gradientAccumulation` if they differ from their defaults. Later, it "
        "checks only that a scheduled learning rate is read again. Copying or printing the settings counts as reading "
        "them. An ignored setting fails the job with `SettingIgnored`.",
        "## Withheld warnings",
        "A warning can reveal something about the data. A job with differential privacy therefore withholds "
        "`ZeroUpdate` and `NotDeterministic`.",
    )
