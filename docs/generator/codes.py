"""Pages with the fixed lists of reasons and error codes."""

from fedjob_protocol.errors import PROBLEM_MEDIA_TYPE, ErrorCode
from fedjob_protocol.reasons import Reason
from generator.markdown import code, page, table


def reasons() -> str:
    """Return the page of all reasons."""
    rows = [(code(reason), reason.description, reason.remedy) for reason in Reason]
    return page(
        "Reasons",
        "`status.reason` and the conditions of a job have the reason for its phase. The round log has the reason "
        "why a participant failed. There are no other reasons. `fedjob describe NAME` shows what to do for a job. A"
        " job that waits continues by itself once the cause is gone. To change its images or templates, stop it "
        "first. For a job on your machine, `NAME` is the folder of its run.",
        table(("reason", "meaning", "what to do"), rows),
    )


def errors() -> str:
    """Return the page of all error codes."""
    rows = [
        (
            code(error),
            str(error.status.value),
            "yes" if error.retryable else "no",
        )
        for error in ErrorCode
    ]
    return page(
        "Errors",
        f"Error responses of the aggregator and of clients are `{PROBLEM_MEDIA_TYPE}` with the fields `type`, `title`, "
        "`status`, `detail` and `code`. `code` is the error code, whose meaning never changes. `detail` is a message "
        "for people. In the column *retry*, *yes* means that the same request may succeed later.",
        table(("error code", "HTTP status", "retry"), rows),
    )
