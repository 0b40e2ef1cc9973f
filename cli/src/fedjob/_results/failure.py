"""Turn a failed job into an exception."""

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
_START: Final = "Traceback (most recent call last):"


def failure_of(source: Source, job: FederatedJob) -> JobFailedError:
    """Return the error of a failed job, with the last traceback of its clients."""
    found, traceback = describe_source(source, job), ""
    for read in (_reported, _logged):
        with suppress(FedjobError, ValueError):  # the failure matters more than its details
            traceback = traceback or read(source, job)
    message = f"job {job.metadata.name} failed: {found.cause}"
    return JobFailedError(message, reason=found.reason or "", remedy=found.remedy, traceback=traceback)


def _reported(source: Source, job: FederatedJob) -> str:
    failures = [each for each in passive(source).failures(job) if each.traceback]
    failures = [each for each in failures if each.round > job.status.rounds.committed]
    return failures[-1].traceback if failures else ""


def _logged(source: Source, job: FederatedJob) -> str:
    """Return a traceback from the logs. A trainer that fails outside a training reports none."""
    for role in (PodRole.CLIENT, PodRole.EVALUATOR):
        which = ProgramFilter(job=job.metadata.name, role=role)
        if isinstance(source, RunFolder):
            found = _traceback(run_logs(source, which, follow=False, tail=TAIL_LINES))
        else:
            found = _traceback(saved_logs(job, which, tail=TAIL_LINES))
            found = found or _traceback(container_logs(source, which, tail=TAIL_LINES))
        if found:
            return found
    return ""


def _traceback(lines: Iterable[LogLine]) -> str:
    """Return the last traceback of the first program that has one."""
    for _, own in itertools.groupby(lines, key=lambda line: line.program):
        text = "\n".join(_unpacked(line.line) for line in own)
        if found := re.findall(rf"{re.escape(_START)}.*?(?=\n\d{{4}}-\d\d-\d\d|\n\d\d:\d\d|\n\{{|\Z)", text, re.DOTALL):
            return str(found[-1])
    return ""


def _unpacked(line: str) -> str:
    """Return the traceback in a line of JSON, or else the line."""
    try:
        return str(json.loads(line)["traceback"])
    except (ValueError, KeyError, TypeError):
        return line
