"""Build the files of a report that each site of a federation gets when a job is complete.

The operator reads the round log from the job's aggregator, checks it against the digests in the status, and hands the
HTML and JSON to the hub, the server that the sites connect to. This is the only time that it reads a model, and only
that of a job on tables. The rest of the report imports NumPy and takes time, so it is imported late and runs in a
thread.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from fedjob_operator._api.examples import examples_kind
from fedjob_operator._api.resolve import project_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.routes import ROUNDS_PATH, model_path
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol.aggregator_api import RoundLog, RoundRecord

PAGE_ROUNDS: Final = 50
MAX_READ_BYTES: Final = 16 << 20
"""The limit for a round log. Parsed, it is ten times as large, and all jobs share the operator's memory."""


async def result_files(job: FederatedJob, get: Callable[[str], Awaitable[bytes]]) -> dict[JobFile, bytes]:
    """Return the report of a complete job in each format; ``get`` reads a path at its aggregator.

    Raises:
        ValueError: There can be no report; trying again does not help.
    """
    last = job.status.model
    final = resulting_model(job)  # the model to describe, which may be from an earlier round than the last
    if last is None or final is None:
        raise ValueError("the job has no model")
    detailed = await asyncio.to_thread(_detailed_rounds, job, final.round)
    records = await _records(get, last.round, detailed)
    if not records or records[-1].digest != last.digest:
        raise ValueError("the round log lacks the final model")
    model = None
    # A model of images or texts may have gigabytes, and its report needs none of them.
    has_tables = records[0].survey is not None and not examples_kind(job)
    if has_tables:
        model = await get(model_path(final.round))
        if f"sha256:{hashlib.sha256(model).hexdigest()}" != final.digest:
            raise ValueError("the final model does not have its digest")
    return await asyncio.to_thread(_formatted, job, records, model)


def _detailed_rounds(job: FederatedJob, final_round: int) -> set[int] | None:
    from fedjob_operator._report.workload import report_part_of  # noqa: PLC0415 - it imports NumPy

    return report_part_of(job).detailed_rounds(final_round)


async def _records(get: Callable[[str], Awaitable[bytes]], last: int, detailed: set[int] | None) -> list[RoundRecord]:
    """Read the round log up to round ``last``. If only some rounds are ``detailed``, the others are shortened."""
    records: list[RoundRecord] = []
    size = 0
    while len(records) <= last:
        raw = await get(f"{ROUNDS_PATH}?since={len(records)}&limit={PAGE_ROUNDS}")
        if size + len(raw) > MAX_READ_BYTES:
            raise ValueError(f"the round log has more than {MAX_READ_BYTES >> 20} MiB; send `fedjob report` yourself")
        page = RoundLog.model_validate_json(raw)
        if detailed is None:
            records += page.rounds
            size += len(raw)
        else:
            for record in page.rounds:
                kept = record if record.round in detailed else _shortened(record)
                records.append(kept)
                size += len(kept.model_dump_json())
        if not (page.more and page.rounds):
            break
    return records[: last + 1]


def _shortened(record: RoundRecord) -> RoundRecord:
    """Drop a record's details. Keep the overall metrics, and the class sizes that decide whether they may be shown."""
    sums = {name: value for name, value in (record.sums or {}).items() if name in ("yes", "no")}
    details: dict[str, object] = {
        "participants": [],
        "contributors": [],
        "client_evaluations": [],
        "spread": {},
        "fingerprint": {},
    }
    return record.model_copy(update={**details, "sums": sums})


def _formatted(job: FederatedJob, records: Sequence[RoundRecord], model: bytes | None) -> dict[JobFile, bytes]:
    from fedjob_operator._report import (  # noqa: PLC0415 - they import NumPy
        assembly,
        job_results,
        transfer,
        webpage,
    )

    report = assembly.report_of(job_results.JobResults.of(job, records, model))
    as_json = transfer.packed(report) if project_of(job.spec) else report.model_dump_json(by_alias=True).encode()
    return {
        JobFile.REPORT: webpage.as_html(report).encode(),
        JobFile.REPORT_JSON: as_json,
    }
