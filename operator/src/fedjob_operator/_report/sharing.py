"""The report as the files that each site of a federation gets."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from fedjob_operator.api._examples import examples_kind
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.stopping import resulting_model
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol.aggregator_api import RoundLog, RoundRecord
from fedjob_protocol.routes import ROUNDS_PATH, model_path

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
    records = await _records(get, last.round)
    if not records or records[-1].digest != last.digest:
        raise ValueError("the round log lacks the final model")
    # A fine-tuned model may have gigabytes, and its report needs none of them.
    model = await get(model_path(final.round)) if records[0].survey and not examples_kind(job) else None
    if model is not None and f"sha256:{hashlib.sha256(model).hexdigest()}" != final.digest:
        raise ValueError("the final model does not have its digest")
    return await asyncio.to_thread(_formatted, job, records, model)


async def _records(get: Callable[[str], Awaitable[bytes]], last: int) -> list[RoundRecord]:
    records: list[RoundRecord] = []
    size = 0
    while len(records) <= last:
        raw = await get(f"{ROUNDS_PATH}?since={len(records)}&limit={PAGE_ROUNDS}")
        if (size := size + len(raw)) > MAX_READ_BYTES:
            raise ValueError(f"the round log has more than {MAX_READ_BYTES >> 20} MiB; send `fedjob report` yourself")
        page = RoundLog.model_validate_json(raw)
        records += page.rounds
        if not (page.more and page.rounds):
            break
    return records[: last + 1]


def _formatted(job: FederatedJob, records: Sequence[RoundRecord], model: bytes | None) -> dict[JobFile, bytes]:
    from fedjob_operator._report import assembly, study, webpage  # noqa: PLC0415 - they import NumPy

    report = assembly.report_of(study.Study.of(job, records, model))
    return {
        JobFile.REPORT: webpage.as_html(report).encode(),
        JobFile.REPORT_JSON: report.model_dump_json(by_alias=True).encode(),
    }
