"""Pages with the fixed lists of reasons and error codes."""

from typing import Final

from fedjob_protocol._codes.errors import PROBLEM_MEDIA_TYPE, ErrorCode
from fedjob_protocol._codes.reasons import Reason
from generator.markdown import code, page, table
from generator.members import member_docs

WARNINGS: Final = {
    "SiteConfounds": (
        "A coefficient of a regression changes when each site gets its own intercept. To [adjust for the "
        "site](../studies/regression.md#site-effects-and-mixed-models), add the term `.site` to a formula."
    ),
    "NoEstimate": ("A term of a regression has no estimate, for example because its column is constant or collinear."),
    "DoubtfulFit": (
        "A regression has converged, but its estimates or intervals are unreliable, for example because the outcome "
        "varies more than the model assumes."
    ),
    "Study": (
        "A study with a [formula](../studies/formulas.md) has a warning about its data or results. `fedjob report` "
        "shows all such warnings."
    ),
    "SiteMissing": (
        "A round lacks a site of the federation. To wait for more sites, raise `minClients` and "
        "`roundPolicy.minReports`."
    ),
    "UpdateNotDelivered": (
        "A round lacks a client's update, because [a download or upload "
        "failed](../operate/troubleshooting.md#an-upload-or-download-fails)."
    ),
    "EvaluationNotDelivered": ("An evaluation is incomplete, because a download or upload failed."),
    "BudgetRestarted": (
        "The budget of differential privacy does not cover the model in `model.initFrom`. If that model was trained "
        "on the same data, add its epsilon and delta to this job's."
    ),
    "SealedUpdateNotKept": (
        "The job uses secure aggregation, but its clients have no [volumes for their "
        "state](../operate/storage.md#volumes-for-the-state-of-clients). If a pod is replaced while a sum is being "
        "completed, the job can fail with `SealBroken`."
    ),
    "VolumeTooSmall": (
        "The aggregator's volume is too small for the checkpoints that it keeps. See [Sizing the "
        "volume](../operate/storage.md#sizing-the-volume)."
    ),
    "TensorsMissing": (
        "Training changes tensors that the job's model lacks, because version 0.1 created that model. To share them, "
        "start a new job from this model with `model.initFrom`."
    ),
}
"""The reasons of warnings that the guide to training does not explain."""


def reasons() -> str:
    """Return the page of all reasons."""
    rows = [(code(reason), reason.description, reason.remedy) for reason in Reason]
    return page(
        "Reasons",
        "A reason is one word, such as `QuorumLost`, that says why a job is in its current phase, or why a client "
        "failed in a round. You find reasons in `status.reason`, in the job's conditions, and in the aggregator's "
        "round log. This page lists all of them, with what to do about each, and then the [warnings](#warnings) about "
        "a job's result. The [glossary](../concepts/rounds.md#glossary) explains the terms.",
        "Start with `fedjob describe NAME`, which shows the reason and the next step for your job. `NAME` is the name "
        "of a job on a cluster, or the folder of a run on your machine. "
        "[Troubleshooting](../operate/troubleshooting.md) is sorted by symptom instead.",
        "## Reasons for a job's state",
        "A reason with an empty last column needs no action. A job that waits continues by itself once the cause is "
        "gone. To change a job's container images or pod templates, stop the job first. Names such as `template` and "
        "`minReports` are [fields of the manifest](federatedjob.md).",
        table(("reason", "meaning", "what to do"), rows),
        "## Warnings",
        "A warning does not stop a job, but says that the result may not be what you intended. Each entry of "
        "`status.warnings` has a `reason` and a `message` with the details. [Warnings and "
        "errors](../training/jobs.md#warnings-and-errors) explains the warnings about training, evaluation and state. These are the "
        "others:",
        table(("warning", "meaning"), [(code(name), meaning) for name, meaning in WARNINGS.items()]),
    )


def errors() -> str:
    """Return the page of all error codes."""
    meanings = member_docs(ErrorCode)
    rows = [
        (
            code(error),
            str(error.status.value),
            "yes" if error.retryable else "no",
            meanings[error.name],
        )
        for error in ErrorCode
    ]
    return page(
        "Errors",
        "This page lists the error codes of the HTTP APIs of the aggregator, the clients and a federation's hub. You "
        "meet them in logs, in the messages of failed clients, and when you call an API yourself, as in [the "
        "lab](../concepts/lab.md). For the state of a job, see [Reasons](reasons.md); for Python's exceptions, see "
        "the [Python API](python.md#fedjoberror).",
        f"An error response has the media type `{PROBLEM_MEDIA_TYPE}` and the fields `type`, `title`, `status`, "
        "`detail` and `code`. Let your program decide by `code`, whose meaning never changes; `detail` is a message "
        "for people. In the column *retry*, *yes* means that the same request may succeed later.",
        table(("error code", "HTTP status", "retry", "meaning"), rows),
    )
