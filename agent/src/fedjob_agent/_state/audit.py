"""The format and the file of a site's audit log, ``audit.jsonl``: a line of JSON for each message that it sends.

A line is on the disk before its message leaves. A federation's agent and the clients of parallel jobs append to one
file, under a lock. The manual explains the fields in ``docs/reference/audit-log.md``.
"""

import json
from collections.abc import Collection, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from pydantic import BaseModel, ValidationError

from fedjob_client._policy.locks import appending_alone
from fedjob_client._policy.outgoing import Proof, TaskKind
from fedjob_protocol._storage.durable import append_line
from fedjob_protocol.wire import Name

AUDIT_FILE: Final = "audit.jsonl"
"""The file's name in the state folder."""
ROW_COUNT: Final = "the number of rows in use"
"""The one entry of `Entry.outputs` that no mask hides."""


class Entry(BaseModel):
    """A line of the audit log: one try to send a message to the server."""

    at: datetime
    """The time of the attempt."""
    server: str
    """The receiver."""
    job: Name
    """The job's name, or ``-`` if there is no job."""
    task: TaskKind
    """The kind of message. ``other`` is the answer to an unknown request."""
    round: int | None = None
    """The round that the message belongs to."""
    refused: str | None = None
    """The rule that refuses the job or the task, as the server is told."""
    sent_bytes: int = 0
    """Size of the update, statistics or seed in the message. It is 0 if the message has none of these."""
    privacy: Proof | None = None
    """The protection of those bytes. Secure aggregation gives ``masked``, the number of ``parties``, the ``listed``
    sites whose signatures were verified, and the ``seal``, a digest of the sum's parties and inputs. Its ``code`` sorts
    the sites by their code's fingerprint into ``same`` and ``other``. Differential privacy gives the
    ``unit``, the job's ``epsilon`` and ``delta`` so far, and the dataset's totals ``site_epsilon`` and
    ``site_delta``."""
    error: str | None = None
    """Reason and message of a failure, as the server gets them."""
    job_uid: str | None = None
    """The job's unique id."""
    project: str | None = None
    """The name of the job's project."""
    researcher: str | None = None
    """Who has signed the request for a project's job. In a refusal, it is the name that the request claims."""
    approved: str | None = None
    """In a federation: the digest of the analysis that the site has approved, which is all that the job may ask."""
    standing: str | None = None
    """In a ``decision``: the id of a standing approval. If a person gives or renews it, ``analysis`` has ``until`` and
    ``runsLeft``; if a person revokes it, the ``verdict`` is ``Rejected``. A line without a ``user`` counts a run."""
    source: str | None = None
    """``values`` if the values of the site's chart have made this decision. In a ``decision``, ``analysis`` then has
    the ``approvalDigest``. Without a job, its ``verdict`` says whether the entry was added or removed."""
    code: str | None = None
    """The digest of the archive, if that analysis brings code."""
    image: str | None = None
    """The container image, with its digest, if that analysis names one."""
    gpus: int | None = None
    """The number of GPUs of each node, if that analysis asks for any."""
    nodes: int | None = None
    """The number of nodes, if that analysis has several."""
    data: str | None = None
    """The job's name for the data set."""
    columns: list[str] | None = None
    """The columns that the job may use as inputs. A refused job has only those of its ``privacy.columns``. Data without
    column names, and data that a trainer reads itself, have none."""
    more_columns: int | None = None
    """Number of columns beyond the first 100, which an earlier line names."""
    outcome: str | None = None
    """The column that the job predicts."""
    model: str | None = None
    """The job's name for the model."""
    base: str | None = None
    """The pretrained model that the job names, with its revision."""
    analysis: dict[str, Any] | None = None
    """In ``join``: the job's trainer, parameters and privacy settings, a script's ``args``, and a sentence about a
    ``study``. The group's ``epochs`` or ``localSteps`` are there, its own ``batchSize``, and under secure aggregation
    the unequal values of all groups as ``groupTraining``. An accepted job also has the site's ``file`` and
    ``baseFolder``, the fingerprints of its ``code``, and in words what it ``sends``. A table has the outcome's
    ``design``, and in ``namedOnly`` the columns that cannot be inputs. Any further setting has its own name, or is in
    ``scope`` if only the approved analysis has it. In a person's ``decision``: the ``verdict``, and the account as
    ``user``."""
    told: dict[str, Any] | None = None
    """The content, such as the number of ``examples`` and the metrics. Updates are not copied, and ``...`` stands for
    summaries, sums and seeds. ``blank`` has the columns that the job declares, without any figure."""
    outputs: list[str] | None = None
    """What the message discloses. A study's sums and comparisons have the lines of the consent screen under which they
    have passed the site's gate. The sums of boosted trees, and a study's answer that was stored before a restart, have
    all lines of their kind of job. Each message may also tell ``the number of rows in use`` without a mask, except in
    a project whose sites screen its analyses."""
    message_bytes: int | None = None
    """Size of the request's body."""
    digest: str | None = None
    """The xxh3-128 digest of that body, for comparison with the records of a proxy."""


def append_entry(file: Path, entry: Entry) -> None:
    """Write a line, and wait until it is on the disk; raise `OSError` if it is not."""
    line = json.dumps(entry.model_dump(mode="json", exclude_none=True)).encode()
    with appending_alone(file) as stream:
        append_line(stream, line)


class AuditReader:
    """Iterates over a log, and counts the lines that it cannot read, such as one that a full disk has cut off.

    With ``job_uids``, it parses only the lines of those jobs.
    """

    def __init__(self, file: Path, job_uids: Collection[str] | None = None) -> None:
        self.file = file
        self.unreadable = 0
        self._marks = None if job_uids is None else [f'"job_uid": {json.dumps(uid)}'.encode() for uid in job_uids]
        self._job_uids = job_uids

    def __iter__(self) -> Iterator[Entry]:
        if not self.file.exists():
            return
        with self.file.open("rb") as lines:
            for line in lines:
                if self._marks is not None and not any(mark in line for mark in self._marks):
                    continue
                try:
                    entry = Entry.model_validate_json(line)
                except ValidationError:
                    self.unreadable += 1
                    continue
                if self._job_uids is None or entry.job_uid in self._job_uids:
                    yield entry


def outputs_of(entry: Entry) -> list[str]:
    """Return the outputs of one message. Releases up to 0.4.0 have written no ``outputs``."""
    return inferred_outputs(entry) if entry.outputs is None else entry.outputs


def inferred_outputs(entry: Entry) -> list[str]:
    """Return the one output that the copied content of a line shows: the number of rows."""
    told = entry.told or {}
    examples = (told.get("ready") or told).get("examples")
    counts = set(examples.values()) if isinstance(examples, dict) else {examples}
    counts.discard(None)
    if entry.project:  # under masks, its messages have 1 in place of the count
        counts.discard(1)
    return [ROW_COUNT] if counts else []


def outputs_of_job(log: Path, uids: Collection[str]) -> list[str]:
    """Return each output of a job once, in the order of sending. A continued job has several ids."""
    return list(dict.fromkeys(output for entry in AuditReader(log, uids) for output in outputs_of(entry)))
