"""Turn a failed job into the exception that the Python API raises.

The exception has the cause, the remedy, and the traceback of the user's trainer. That is taken from the failures that
clients have reported to the aggregator, or else from the end of their logs.
"""

import itertools
import json
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from fedjob._cluster.logs import container_logs, saved_logs
from fedjob._errors import FedjobError, JobFailedError
from fedjob._local.folder import RunFolder
from fedjob._local.logs import LogLine, ProgramFilter, run_logs
from fedjob._results.description import describe_source
from fedjob._results.source import Source, passive
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.observed import PodRole

TAIL_LINES: Final = 200
_TRACEBACK: Final = re.compile(
    r"Traceback \(most recent call last\):.*?(?=\n\d{4}-\d\d-\d\d|\n\d\d:\d\d|\n\{|\Z)", re.DOTALL
)
"""A traceback ends before the next line that begins with a date, a time or JSON."""


def failure_of(source: Source, job: FederatedJob) -> JobFailedError:
    """Return the error of a failed job, with the last traceback of its clients."""
    description = describe_source(source, job)
    traceback = ""
    for read in (_reported_traceback, _logged_traceback):
        with suppress(FedjobError, ValueError):  # the failure matters more than its details
            traceback = read(source, job)
        if traceback:
            break
    message = f"job {job.metadata.name} failed: {description.cause}"
    return JobFailedError(message, reason=description.reason or "", remedy=description.remedy, traceback=traceback)


def _reported_traceback(source: Source, job: FederatedJob) -> str:
    """Return the last traceback that a client has reported in the round that could not be committed."""
    source = passive(source)  # which starts no aggregator to read from it
    failures = [failure for failure in source.failures(job) if failure.traceback]
    failures = [failure for failure in failures if failure.round > job.status.rounds.committed]
    return failures[-1].traceback if failures else ""


def _logged_traceback(source: Source, job: FederatedJob) -> str:
    """Return a traceback from the logs. A trainer that fails outside a training reports none."""
    for role in (PodRole.CLIENT, PodRole.EVALUATOR):
        which = ProgramFilter(job=job.metadata.name, role=role)
        if isinstance(source, RunFolder):
            traceback = _last_traceback(run_logs(source, which, follow=False, tail=TAIL_LINES))
        else:
            traceback = _last_traceback(saved_logs(job, which, tail=TAIL_LINES))
            traceback = traceback or _last_traceback(container_logs(source, which, tail=TAIL_LINES))
        if traceback:
            return traceback
    return ""


def _last_traceback(lines: Iterable[LogLine]) -> str:
    """Return the last traceback of the first program that has one."""
    for _, of_program in itertools.groupby(lines, key=lambda line: line.program):
        text = "\n".join(_unpacked(line.line) for line in of_program)
        if tracebacks := _TRACEBACK.findall(text):
            return str(tracebacks[-1])
    return ""


def _unpacked(line: str) -> str:
    """Return the traceback in a line of JSON, or else the line."""
    try:
        return str(json.loads(line)["traceback"])
    except (ValueError, KeyError, TypeError):
        return line
