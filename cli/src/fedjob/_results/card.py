"""The card of a model."""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob._cluster.kept import UNKNOWN
from fedjob_operator._api.examples import examples_kind, spelt_classes
from fedjob_operator._api.resolve import algorithm_name
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.job_results import named_survey
from fedjob_operator._report.privacy import privacy_document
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
    chain = [
        {"round": item.round, "digest": item.digest, "parent": item.parent}
        | ({"base": item.base.digest} if item.base else {})
        for item in records
        if item.round <= round_number
    ]
    kept = status.volume if job.spec.aggregator.storage.read_only else None
    unknown = (
        ("seed", "model", "strategy", "rounds", "phase", "isBest") if kept and job.spec.model.name == UNKNOWN else ()
    )
    return {
        "job": kept.job if kept else job.metadata.name,
        "uid": kept.job_uid if kept else job.metadata.uid,
        "seed": job.spec.seed,
        "model": dump(job.spec.model),
        "strategy": algorithm_name(job.spec),
        "round": round_number,
        "rounds": {"committed": max(status.rounds.committed, 0), "total": status.rounds.total},
        "phase": status.phase,
        "digest": digest,
        "isBest": status.best is not None and status.best.round == round_number,
        "metrics": dict(record.metrics or {}) if record else {},
        "examples": record.examples if record else None,
        **_privacy(job, record, records),
        "tensors": {name: {"dtype": str(array.dtype), "shape": list(array.shape)} for name, array in arrays.items()},
        "chain": chain,
    } | dict.fromkeys(unknown)


def own_card(card: Mapping[str, Any], own: OwnModel, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """Turn a card into that of a client's own model, which has other metrics, and none of the job's privacy."""
    evaluations = (each for record in records if record.round == card["round"] for each in record.client_evaluations)
    found = next((each for each in evaluations if each.client == own.index), None)
    metrics = dict(found.metrics) if found else {}
    if own.is_alone:
        compared = found.baseline.metrics if found and found.baseline else {}
        metrics = {name: each.alone for name, each in compared.items()}
    client = {"name": own.client, "index": own.index, "trainedAlone": own.is_alone, "checkpoint": own.checkpoint}
    dropped = {"privacy", "examples", "isBest", *["chain"] * own.is_alone}
    return {name: value for name, value in card.items() if name not in dropped} | {"metrics": metrics, "client": client}


def _privacy(job: FederatedJob, record: RoundRecord | None, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """State the epsilon of the whole job: later rounds had a part in choosing this model."""
    found = privacy_document(job) or {}
    if spent := [item.spending.epsilon for item in records if item.spending]:
        found["epsilon"] = max(found.get("epsilon") or 0.0, *spent)
    if record and record.spending:
        found["epsilonAtRound"] = record.spending.epsilon
    if record and record.seal:
        found["seal"] = record.seal
    return {"privacy": found} if found else {}


def card_inputs(job: FederatedJob, header: Header, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """Return the part of a model card that says how the columns of a table become inputs, or lists its classes."""
    preparation = preparation_of(header.metadata)
    if preparation is None:
        columns = job.status.columns.model.names if job.status.columns else ()
        return {"columns": list(columns)} if any(hashed(name) != name for name in columns) else {}
    survey = named_survey(job, records[0].survey) if records and records[0].survey else None
    if examples_kind(job):
        spelt = spelt_classes(job, survey.sites if survey else ())
        entries = {
            "classes": [spelt.get(key, key) for key in preparation.classes],
            "window": list(preparation.design.window or ()),
        }
        return {name: value for name, value in entries.items() if value}
    names = {column.key: column.name for column in survey.sites[0].summary.columns} if survey else {}
    return {
        "columns": [names.get(feature.key, feature.key) for feature in preparation.features],
        "inputs": [term.name for term in preparation.terms],
        "preparation": preparation.model_dump(mode="json", by_alias=True, exclude_none=True),
    }
