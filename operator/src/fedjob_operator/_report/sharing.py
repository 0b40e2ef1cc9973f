"""The report as the files that each site of a federation gets."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from fedjob_operator._api.examples import examples_kind
from fedjob_operator._api.resolve import has_trees
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.steps.stopping import resulting_model
from fedjob_protocol._codes.routes import ROUNDS_PATH, model_path
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol.aggregator_api import RoundLog, RoundRecord

PAGE_ROUNDS: Final = 50
MAX_READ_BYTES: Final = 16 << 20
"""Most of a round log that is read. Parsed, it is ten times as large, and all jobs share the operator's memory."""


async def result_files(job: FederatedJob, get: Callable[[str], Awaitable[bytes]]) -> dict[JobFile, bytes]:
    """Return the report of a complete job in each format; ``get`` reads a path at its aggregator.

    Raises:
        ValueError: There can be no report; trying again does not help.
    """
    last, final = job.status.model, resulting_model(job)
    if last is None or final is None:
        raise ValueError("the job has no model")
    records = await _records(get, last.round, whole={0, 1, final.round} if has_trees(job.spec) else None)
    if not records or records[-1].digest != last.digest:
        raise ValueError("the round log lacks the final model")
    # A fine-tuned model may have gigabytes, and its report needs none of them.
    model = await get(model_path(final.round)) if records[0].survey and not examples_kind(job) else None
    if model is not None and f"sha256:{hashlib.sha256(model).hexdigest()}" != final.digest:
        raise ValueError("the final model does not have its digest")
    return await asyncio.to_thread(_formatted, job, records, model)


async def _records(get: Callable[[str], Awaitable[bytes]], last: int, whole: set[int] | None) -> list[RoundRecord]:
    """Read the round log. If only some records are needed ``whole``, thousands of others fit as points of a curve."""
    records: list[RoundRecord] = []
    size = 0
    while len(records) <= last:
        raw = await get(f"{ROUNDS_PATH}?since={len(records)}&limit={PAGE_ROUNDS}")
        if size + len(raw) > MAX_READ_BYTES:
            raise ValueError(f"the round log has more than {MAX_READ_BYTES >> 20} MiB; send `fedjob report` yourself")
        page = RoundLog.model_validate_json(raw)
        kept = [each if whole is None or each.round in whole else _point(each) for each in page.rounds]
        size += len(raw) if whole is None else sum(len(each.model_dump_json()) for each in kept)
        records += kept
        if not (page.more and page.rounds):
            break
    return records[: last + 1]


def _point(record: RoundRecord) -> RoundRecord:
    """Keep the overall metrics, and the counts that decide whether they may be shown."""
    sums = {name: value for name, value in (record.sums or {}).items() if name in ("yes", "no")}
    by_site = {name: list[object]() for name in ("participants", "contributors", "client_evaluations")}
    return record.model_copy(update={**by_site, "spread": {}, "fingerprint": {}, "sums": sums})


def _formatted(job: FederatedJob, records: Sequence[RoundRecord], model: bytes | None) -> dict[JobFile, bytes]:
    from fedjob_operator._report import (  # noqa: PLC0415 - they import NumPy
        assembly,
        job_results,
        webpage,
    )

    report = assembly.report_of(job_results.JobResults.of(job, records, model))
    return {
        JobFile.REPORT: webpage.as_html(report).encode(),
        JobFile.REPORT_JSON: report.model_dump_json(by_alias=True).encode(),
    }
