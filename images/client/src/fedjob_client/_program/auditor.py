"""Keep a member's audit log: name the job of each message, and write its line."""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.audit import AuditLog, Entry
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import BUILT_IN
from fedjob_client._tables.example_trainer import ExampleTrainer
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._tasks.transfer.aggregator import TransferError
from fedjob_client.errors import ClientError
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._tables.summary import UNUSABLE
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._finetuning.policy import base_in_words, tuned_data_set
from fedjob_workloads._studies.policy import in_words, received_study
from fedjob_workloads._studies.site.description import sent_in_rounds
from fedjob_workloads._studies.site.table import StudyTable

NO_JOB: Final = "-"
MAX_REPEATED_COLUMNS: Final = 100
"""Columns that every line names. A longer list is complete in ``join``, and whenever it changes."""
MAX_BASE: Final = 300
"""Characters of a base that every line repeats; a refused job may name anything."""

_log = logging.getLogger(__name__)


def asked_subject(asked: ClientConfig) -> dict[str, Any]:
    """Return the fields that name a job, as the server sent it: a site's own parameters may hold passwords."""
    parameters, declared = asked.data.parameters, asked.privacy.columns if asked.privacy else None
    outcome = parameters.get("label", parameters.get("event"))
    settings = {"data", "model", "newton", "algorithm", "epochs", "local_steps", "privacy", "seed", "baseline"}
    subject: dict[str, Any] = {
        "job": asked.job_name,
        "job_uid": asked.job_uid,
        "data": asked.data.name,
        "columns": [column.name for column in declared] if declared else None,
        "outcome": None if outcome is None else str(outcome),
        "model": asked.model.name,
        "base": base_in_words(asked.model)[:MAX_BASE] if tuned_data_set(asked) else None,
        "analysis": {
            "trainer": asked.trainer or f"{BUILT_IN}{asked.model.name}",
            **asked.model_dump(mode="json", by_alias=True, exclude_none=True, include=settings),
        },
    }
    with suppress(ClientError):  # the refusal says why it is no study
        if study := received_study(asked):
            texts = {"formula": study.formula.text} | ({"subset": study.subset.text} if study.subset else {})
            subject["analysis"]["algorithm"]["parameters"] |= texts
            subject["analysis"]["study"] = in_words(study)
            subject["outcome"] = study.formula.arguments[0].text
    return subject


def _accepted_subject(asked: ClientConfig, loaded: Loaded) -> dict[str, Any]:
    """Return the fields that name a job, with the columns and the outcome that it has at this site."""
    subject, trainer, data = asked_subject(asked), loaded.trainer, loaded.config.data
    if data.path is not None:
        subject["analysis"]["file"] = data.path
    if tuned_data_set(asked) and (folder := loaded.config.model.parameters["base"]) != asked.model.parameters["base"]:
        subject["analysis"]["baseFolder"] = folder
    if loaded.provenance and (code := loaded.provenance.told.code):
        subject["analysis"]["code"] = code
    if isinstance(trainer, TableTrainer) and isinstance(trainer.site, StudyTable):
        selection = trainer.site.frame.selection
        subject["analysis"]["namedOnly"] = [column.key for column in trainer.site.features if column.kind in UNUSABLE]
        subject["analysis"]["sends"] = [*sent_in_rounds(trainer.site.frame, asked.privacy)]
        return subject | {"columns": sorted(selection.read | selection.grouping)}
    if (label := data.parameters.get("label")) is not None:
        subject["outcome"] = str(label)
    if isinstance(trainer, ExampleTrainer):
        subject["columns"] = [str(data.parameters[key]) for key in TEXT_COLUMNS if key in data.parameters] or None
    elif isinstance(trainer, TableTrainer):
        table = trainer.site
        subject["columns"] = [column.key for column in table.features if column.kind not in UNUSABLE]
        subject["outcome"] = table.design.label
        subject["analysis"]["design"] = table.design.model_dump(mode="json", by_alias=True, exclude_defaults=True)
        subject["analysis"]["namedOnly"] = [column.key for column in table.features if column.kind in UNUSABLE]
    return subject


def _refreshed(subject: dict[str, Any], loaded: Loaded) -> dict[str, Any]:
    """Add the columns that a job has used since it was accepted, and return a copy of its fields."""
    order, trainer = loaded.context.column_order, loaded.current_trainer
    if order is not None and order.found.names:  # a trainer may read its file only when it trains
        subject.update(columns=list(order.found.names), outcome=order.found.label)
    if isinstance(trainer, TableTrainer) and trainer.preparation and trainer.preparation.features:
        # The preparation comes from the server, and may name others.
        used = (feature.key for feature in trainer.preparation.features)
        subject["columns"] = list(dict.fromkeys([*subject["columns"], *used]))
    return dict(subject)


class Auditor:
    """Writes the lines of a member; without a file, none."""

    def __init__(self, file: Path | None, approved: JobScope | None = None) -> None:
        self._approval = {"approved": approved.digest, "code": approved.code} if approved else {}
        self._file, self._audit_log = file, AuditLog(file)
        self.subject: Callable[[], dict[str, Any]] = lambda: {"job": NO_JOB}
        """Returns the fields that name the current job; each job has its own function."""
        self._writing = threading.Lock()
        self._last_columns: list[str] | None = None
        self._is_failing = False

    def begin(self, asked: ClientConfig, loaded: Loaded) -> None:
        """Name an accepted job in the following lines."""
        self.subject = partial(_refreshed, _accepted_subject(asked, loaded), loaded)

    def write(self, about: Outgoing, server: str, size: int | None = None, digest: str | None = None) -> None:
        """Write a line, and wait until it is on the disk. May be called from any thread.

        Raises:
            TransferError: The line is not written, so its message must not be sent.
        """
        fields = asdict(about) | dict(about.subject or self.subject()) | self._approval
        columns = fields.get("columns")
        with self._writing:
            if about.task != "join":
                fields["analysis"] = None
                if columns and columns == self._last_columns and (more := len(columns[MAX_REPEATED_COLUMNS:])):
                    fields |= {"columns": columns[:MAX_REPEATED_COLUMNS], "more_columns": more}
            try:
                self._audit_log.write(Entry(at=utc_now(), server=server, message_bytes=size, digest=digest, **fields))
            except OSError as error:
                problem = f"the site's audit log cannot be written: {error.strerror or error}"
                if not self._is_failing:
                    _log.error("%s; nothing is sent until you free space or allow writing to %s", problem, self._file)
                self._is_failing = True
                raise TransferError(problem, retryable=True) from error
            self._last_columns, self._is_failing = columns, False
