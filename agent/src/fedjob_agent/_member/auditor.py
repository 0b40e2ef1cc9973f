"""Write a line to the site's audit log before each message leaves the client.

A line joins the description of the message with the *subject*: the fields that name the job, its data, columns and
model. The line ``join`` also has the job's settings. If a line cannot be written, its message is not sent.

``asked`` is the job as the server has sent it. ``loaded`` is the same job with the site's files and its trainer.
"""

import logging
import threading
from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, Final

from fedjob_agent._member.sends import permitted_facts
from fedjob_agent._member.workload import guard_part
from fedjob_agent._policy.unlisted_fields import paths, unlisted_fields
from fedjob_agent._state.audit import ROW_COUNT, Entry, append_entry
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client._tasks.transfer.aggregator import TransferError
from fedjob_client._training.wrappers import current_preparation, table_of
from fedjob_protocol._policy.terms import Consents
from fedjob_protocol._policy.what_leaves import caveats, what_leaves
from fedjob_protocol._policy.workload import policies_of, policy_of
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._statistics.screening import hides_rows
from fedjob_protocol.config import ClientConfig

NO_JOB: Final = "-"
MAX_REPEATED_COLUMNS: Final = 100
"""Columns that every line names. A longer list is complete in ``join``, and whenever it changes."""
_TRAINING: Final = (
    *paths("training", "epochs", "localSteps", "batchSize", "learningRate", "seed", "proximalMu", "parameters"),
    *paths("training", "mixedPrecision", "gradientAccumulation", "maxGradNorm", "updateType", "localBaseline"),
    *paths("training", "jobSeed", "vectorize", "optimizer.name", "optimizer.parameters"),
)
_OMITTED_OF_CONFIG: Final = (
    *("jobUid", "jobName", "trainer", "project"),  # the line has these in another form
    *("index", "name", "group", "device", "maxModelBytes", "trainerPath"),
    *_TRAINING,
)
_OMITTED_OF_SCOPE: Final = (
    *("config", "code", "image", "gpus"),  # the line has these in another form
    *("sites", "minSites", "isSampled", "otherClients", "rounds", "evaluates", "initFrom"),
    *("strategy", "weighting", "lowersLearningRate"),
    *_TRAINING,
)
"""The line ``join`` has every field that these two do not list, unless it has its default."""

_log = logging.getLogger(__name__)


def asked_subject(asked: ClientConfig) -> dict[str, Any]:
    """Return the fields that name a job, as the server sent it: a site's own parameters may hold passwords."""
    parameters = asked.data.parameters
    outcome = parameters.get("label", parameters.get("event"))
    declared_columns = asked.privacy.columns if asked.privacy else None
    with_defaults = {"model", "data", "algorithm", "privacy", "baseline"}
    analysis: dict[str, Any] = {
        "trainer": asked.trainer or f"{BUILT_IN}{asked.model.name}",
        "seed": asked.seed,
        **unlisted_fields(asked, _OMITTED_OF_CONFIG),
        **asked.model_dump(mode="json", by_alias=True, exclude_none=True, include=with_defaults),
    }
    if asked.training:
        analysis["batchSize"] = asked.training.batch_size
    subject: dict[str, Any] = {
        "job": asked.job_name,
        "job_uid": asked.job_uid,
        "data": asked.data.name,
        "columns": [column.name for column in declared_columns] if declared_columns else None,
        "outcome": None if outcome is None else str(outcome),
        "model": asked.model.name,
        "base": None,
        "analysis": analysis,
    }
    for workload in policies_of(asked):
        if texts := workload.readable_parameters(asked):
            analysis["algorithm"]["parameters"].update(texts)
        additions = workload.audit_fields(asked)
        analysis.update(additions.analysis)
        subject.update(additions.every_line)
    return subject


def _accepted_subject(asked: ClientConfig, loaded: Loaded) -> dict[str, Any]:
    """Return the fields that name a job, with the columns and the outcome that it has at this site."""
    subject = asked_subject(asked)
    analysis = subject["analysis"]
    data = loaded.config.data
    if data.path is not None:
        analysis["file"] = data.path
    analysis.update(policy_of(asked).audited_choices(asked.model, loaded.config.model))
    if loaded.provenance.told.code:  # the fingerprints of the job's code
        analysis["code"] = loaded.provenance.told.code
    if loaded.table is not None:
        guard_part().name_columns(subject, asked, loaded.table)
    elif (label := data.parameters.get("label")) is not None:
        subject["outcome"] = str(label)
    return subject


def _refreshed(subject: dict[str, Any], loaded: Loaded) -> dict[str, Any]:
    """Add to a subject the columns that its job has used since it was accepted, and return a copy."""
    order = loaded.context.column_order  # only the data set csv has one
    if order is not None and order.found.names:  # a trainer may read its file only when it trains
        subject.update(columns=list(order.found.names), outcome=order.found.label)
    preparation = current_preparation(loaded.current_trainer)
    if preparation and preparation.features:
        # The preparation, which turns columns into inputs, comes from the server and may name further columns.
        used = (feature.key for feature in preparation.features)
        subject["columns"] = list(dict.fromkeys([*(subject["columns"] or ()), *used]))
    return dict(subject)


def _outputs(about: Outgoing, loaded: Loaded, consents: Consents) -> list[str]:
    """Return what a message of an accepted job discloses, as far as that is declared."""
    config = loaded.config
    if not about.sent_bytes and (about.refused or about.error):
        return []
    has_figures = about.sent_bytes > 0 and about.task != "reveal"
    # Most messages repeat the number of rows.
    outputs = [] if hides_rows(config.project, config.site_algorithm.name, config.privacy) else [ROW_COUNT]
    workload = policy_of(config)
    if not has_figures or not (about.task == "analyse" or about.purpose in workload.statistics):
        return outputs
    table = table_of(loaded.current_trainer)
    passed = guard_part().passed_outputs(table, about) if table else None
    return [*outputs, *(workload.sent(config, consents) if passed is None else passed)]


class Auditor:
    """The writer of a client's audit log. Without a file, it writes nothing."""

    def __init__(self, file: Path | None, mandate: Mandate | None = None) -> None:
        self._approval: dict[str, object] = {}
        self._scope: dict[str, Any] = {}
        if mandate:
            approved = mandate.analysis
            self._approval = {"approved": approved.digest, **approved.model_dump(include={"code", "image", "gpus"})}
            self._approval["nodes"] = approved.config.nodes
            self._scope = unlisted_fields(approved, _OMITTED_OF_SCOPE)
            if project := mandate.project:
                self._approval |= {"project": project.document.name, "researcher": project.researcher}
        self._file = file
        self.subject: Callable[[], dict[str, Any]] = lambda: {"job": NO_JOB}
        """Returns the fields that name the current job; each job has its own function."""
        self._outputs: dict[str, Callable[[Outgoing], list[str]]] = {}
        """For the id of the current job: the function that names the outputs of a message."""
        self._writing = threading.Lock()
        self._last_columns: list[str] | None = None
        self._is_failing = False

    def begin(self, asked: ClientConfig, loaded: Loaded, site: SitePolicy) -> None:
        """Name an accepted job in the following lines."""
        subject = _accepted_subject(asked, loaded)
        facts = permitted_facts(site, loaded.config)
        subject["analysis"]["sends"] = [*what_leaves(facts), *caveats(facts), *policy_of(asked).risks(asked)]
        if self._scope:
            subject["analysis"]["scope"] = self._scope
        self.subject = partial(_refreshed, subject, loaded)
        self._outputs = {asked.job_uid: partial(_outputs, loaded=loaded, consents=facts.consents)}

    def write(self, about: Outgoing, server: str, size: int | None = None, digest: str | None = None) -> None:
        """Write a line, and wait until it is on the disk. May be called from any thread.

        Raises:
            TransferError: The line is not written, so its message must not be sent.
        """
        if self._file is None:
            return
        subject = about.subject or self.subject()
        fields = asdict(about) | dict(subject) | self._approval
        if outputs := self._outputs.get(subject.get("job_uid", "")):
            fields["outputs"] = outputs(about) or None
        columns = fields.get("columns")
        with self._writing:
            if about.task != "join":
                fields["analysis"] = None
                if columns and columns == self._last_columns and len(columns) > MAX_REPEATED_COLUMNS:
                    fields["columns"] = columns[:MAX_REPEATED_COLUMNS]
                    fields["more_columns"] = len(columns) - MAX_REPEATED_COLUMNS
            try:
                append_entry(
                    self._file, Entry(at=utc_now(), server=server, message_bytes=size, digest=digest, **fields)
                )
            except OSError as error:
                problem = f"the site's audit log cannot be written: {error.strerror or error}"
                if not self._is_failing:
                    _log.error("%s; nothing is sent until you free space or allow writing to %s", problem, self._file)
                self._is_failing = True
                raise TransferError(problem, retryable=True) from error
            self._last_columns = columns
            self._is_failing = False
