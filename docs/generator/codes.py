"""Pages with the fixed lists of reasons and error codes."""

from fedjob_protocol._codes.errors import PROBLEM_MEDIA_TYPE, ErrorCode
from fedjob_protocol._codes.reasons import Reason
from generator.markdown import code, page, table
from generator.members import member_docs


def reasons() -> str:
    """Return the page of all reasons."""
    rows = [(code(reason), reason.description, reason.remedy) for reason in Reason]
    return page(
        "Reasons",
        "A reason is one word, such as `QuorumLost`, that says why a job is in its current phase, or why a client "
        "failed in a round. You find reasons in `status.reason`, in the job's conditions, and in the aggregator's "
        "round log. This page lists all of them, with what to do about each. [Warnings](warnings.md) about "
        "a job's result have their own page. The [glossary](../concepts/rounds.md#glossary) explains the terms.",
        "Start with `fedjob describe NAME`, which shows the reason and the next step for your job. `NAME` is the name "
        "of a job on a cluster, or the folder of a run on your machine. "
        "[Troubleshooting](../operate/troubleshooting.md) is sorted by symptom instead.",
        "## Reasons for a job's state",
        "A reason with an empty last column needs no action. A job that waits continues by itself once the cause is "
        "gone. To change a job's container images or pod templates, stop the job first. Names such as `template` and "
        "`minReports` are [fields of the manifest](federatedjob.md).",
        table(("reason", "meaning", "what to do"), rows),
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
