"""Build the card of a model: the JSON that `fedjob model pull` writes beside it, and `Model.card` returns.

It says which job and round the model comes from, its metrics and privacy, and which inputs it takes. Its *chain* has
the digest of each round with that of its parent, so that the model can be traced back to round 0.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob._cluster.kept import UNKNOWN
from fedjob._results.weights import counts_examples
from fedjob_operator._api.code import groups_with_code
from fedjob_operator._api.examples import examples_kind, spelt_classes
from fedjob_operator._api.resolve import algorithm_name
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.conditions import all_warnings
from fedjob_operator._report.job_results import named_survey
from fedjob_operator._report.privacy import privacy_document
from fedjob_operator._report.redaction import shown_arguments, shown_model
from fedjob_protocol._numerics.tensors import Header
from fedjob_protocol._storage.own_model import OwnModel
from fedjob_protocol._tables.csv_columns import hashed
from fedjob_protocol._tables.preparation import preparation_of
from fedjob_protocol.aggregator_api import RoundRecord


def model_card(
    job: FederatedJob, round_number: int, digest: str, arrays: Mapping[str, Any], records: Sequence[RoundRecord]
) -> dict[str, Any]:
    """Return the origin and content of a model, with the chain of digests that leads to it."""
    status = job.status
    record = next((item for item in records if item.round == round_number), None)
    chain = [_link(earlier) for earlier in records if earlier.round <= round_number]
    # A job that only serves the kept volume of a deleted one stands in for that job.
    kept_volume = status.volume if job.spec.aggregator.storage.read_only else None
    card: dict[str, Any] = {
        "job": kept_volume.job if kept_volume else job.metadata.name,
        "uid": kept_volume.job_uid if kept_volume else job.metadata.uid,
        "seed": job.spec.seed,
        "model": shown_model(job.spec),
        "strategy": algorithm_name(job.spec),
        "round": round_number,
        "rounds": {"committed": max(status.rounds.committed, 0), "total": status.rounds.total},
        "phase": status.phase,
        "digest": digest,
        "isBest": status.best is not None and status.best.round == round_number,
        "metrics": dict(record.metrics or {}) if record else {},
        "evaluationProblem": record.evaluation_problem if record else None,
        "examples": record.examples if record and counts_examples(job) else None,
        "warnings": [{"reason": warning.reason, "message": warning.message} for warning in all_warnings(status)],
        **_privacy(job, record, records),
        **_code(job),
        "tensors": {name: {"dtype": str(array.dtype), "shape": list(array.shape)} for name, array in arrays.items()},
        "chain": chain,
    }
    if kept_volume and job.spec.model.name == UNKNOWN:  # the volume lacks the spec
        card |= dict.fromkeys(("seed", "model", "strategy", "rounds", "phase", "isBest"))
    return card


def _code(job: FederatedJob) -> dict[str, Any]:
    """Name the commit of the code, how it was run, and the lock of the packages that pods have added to their image."""
    code = job.spec.code
    lock = job.status.code.lock if job.status.code else None
    entries: dict[str, Any] = {}
    if code and code.git:
        entries["git"] = code.git.model_dump(include={"url", "commit", "path"})
    if lock is not None:
        entries["lock"] = lock.splitlines()
    if not entries:
        return {}
    groups = [
        {"name": group.name, "trainer": group.trainer, "args": shown_arguments(group), "image": group.image}
        for group in groups_with_code(job.spec)
    ]
    images = dump(job.status.images) if job.status.images else None
    return {"code": {**entries, "groups": groups, "defaultImages": images}}


def _link(record: RoundRecord) -> dict[str, Any]:
    link = {"round": record.round, "digest": record.digest, "parent": record.parent}
    if record.base:  # after a divergence, the round started from the best model, not from its parent
        link["base"] = record.base.digest
    return link


def own_card(card: Mapping[str, Any], identity: OwnModel, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """Turn a card into that of a client's own model: the job's with its personal layers, or one that it trained alone.

    Such a model has other metrics, and none of the job's privacy.
    """
    evaluations = (entry for record in records if record.round == card["round"] for entry in record.client_evaluations)
    evaluation = next((entry for entry in evaluations if entry.client == identity.index), None)
    metrics = dict(evaluation.metrics) if evaluation else {}
    if identity.is_alone:
        compared = evaluation.baseline.metrics if evaluation and evaluation.baseline else {}
        metrics = {name: metric.alone for name, metric in compared.items()}
    client = {
        "name": identity.client,
        "index": identity.index,
        "trainedAlone": identity.is_alone,
        "checkpoint": identity.checkpoint,
    }
    dropped = {"privacy", "examples", "isBest"}
    if identity.is_alone:
        dropped.add("chain")
    return {name: value for name, value in card.items() if name not in dropped} | {"metrics": metrics, "client": client}


def _privacy(job: FederatedJob, record: RoundRecord | None, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """State the epsilon of the whole job: later rounds had a part in choosing this model."""
    privacy = privacy_document(job) or {}
    if spent := [item.spending.epsilon for item in records if item.spending]:
        privacy["epsilon"] = max(privacy.get("epsilon") or 0.0, *spent)
    if record and record.spending:
        privacy["epsilonAtRound"] = record.spending.epsilon
    if record and record.seal:  # the digest of a secure sum's parties, which sites have in their audit logs
        privacy["seal"] = record.seal
    return {"privacy": privacy} if privacy else {}


def card_inputs(job: FederatedJob, header: Header, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """Return the part of a model card that says how the columns of a table become inputs, or lists its classes.

    The *preparation* in the checkpoint knows columns and classes only by normalised *keys*. Their names come from the
    *survey* of the sites' data in round 0.
    """
    preparation = preparation_of(header.metadata)
    if preparation is None:
        columns = job.status.columns.model.names if job.status.columns else ()
        has_readable_names = any(hashed(name) != name for name in columns)  # hashed() leaves a hash as it is
        return {"columns": list(columns)} if has_readable_names else {}
    survey = named_survey(job, records[0].survey) if records and records[0].survey else None
    if examples_kind(job):  # images or texts
        class_names = spelt_classes(job, survey.sites if survey else ())
        entries = {
            "classes": [class_names.get(key, key) for key in preparation.classes],
            "window": list(preparation.design.window or ()),
        }
        return {name: value for name, value in entries.items() if value}
    names = {column.key: column.name for column in survey.sites[0].summary.columns} if survey else {}
    return {
        "columns": [names.get(feature.key, feature.key) for feature in preparation.features],
        "inputs": [term.name for term in preparation.terms],
        "preparation": preparation.model_dump(mode="json", by_alias=True, exclude_none=True),
    }
