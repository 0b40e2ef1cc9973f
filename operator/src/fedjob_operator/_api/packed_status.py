"""Keep a job's status short on a cluster, where ``kubectl describe`` prints a line for each value.

The operator's bookkeeping and the details of rounds are *packed* into ``status.packed``, as JSON in gzip and base64.
Only the API server holds that form: a parsed job has its whole status, as has the folder of a local run.
"""

import base64
import gzip
import json
import zlib
from collections.abc import Mapping
from typing import Any, Final

from fedjob_operator._api.types import ConditionType, Document

PACKED: Final = frozenset(
    """
    acceptedBy aggregator best.examples best.metrics choice clients.desired clients.lost clients.ready clients.replaced
    code.architecture code.bytes code.failures code.inputsDigest code.isStored code.lock code.notes code.ordinal
    columns.model columns.notes columns.source correction currentRound.bootId currentRound.deadline currentRound.guests
    currentRound.maxWeight currentRound.progress currentRound.reevaluation currentRound.repeats currentRound.reported
    currentRound.resample currentRound.selected currentRound.startedAt currentRound.turns currentRound.wereSilent
    divergence edits extendedAfter failedAttempts federation.admittedAt federation.analysis federation.approvedRounds
    federation.code federation.continuedAt federation.hasReport federation.initFrom federation.isPublished
    federation.keys federation.name givingWay.continuedAt gpus halfPlaced images initialDigest keptModels keyId
    lastImprovement localBaseline modelSize origin participation podTallies recentRounds releasedAt results.failures
    results.ordinal results.specDigest results.trainingEnd secureSum serving.model startup stoppedPods survey.classes
    survey.classNames survey.clients survey.dataSet survey.digest survey.notes suspendedSeconds term utilization
    volume.claims volume.jobUid volume.recovery
    """.split()  # noqa: SIM905 - as a list, it would take a hundred lines
)
"""Fields that are always packed. The CRD's rules and columns cannot read them."""
SOMETIMES_PACKED: Final = frozenset({"federation.sites"})
"""Fields that are packed while they tell of no problem."""
MAX_SHOWN_METRICS: Final = 3
MAX_PACKED: Final = 3 << 20
"""Longest packed text. The API server takes no larger request."""
MAX_STATUS_BYTES: Final = 16 << 20
"""Largest packed part after decompression."""
_NORMAL_STATES: Final = {
    ConditionType.ACCEPTED: "True",
    ConditionType.AGGREGATOR_READY: "True",
    ConditionType.CLIENTS_READY: "True",
    ConditionType.GPUS_USED: "True",
    ConditionType.SUSPENDED: "False",
}
"""Conditions whose messages are packed while they have this status."""


def pack(status: Document) -> Document:
    """Return a whole status in the form that the API server stores.

    A job of a release up to 0.5 keeps its whole status, since that release reads it again after a rollback.
    """
    if "acceptedBy" not in status:
        return status
    shown = _without_packed_fields(_shortened(status), prefix="")
    text = json.dumps(_difference(status, shown), separators=(",", ":"))
    compressed = gzip.compress(text.encode(), compresslevel=6, mtime=0)
    return {**shown, "packed": base64.b64encode(compressed).decode()}


def unpack(status: Mapping[str, Any]) -> Document:
    """Return the whole status from its stored form.

    Raises:
        ValueError: ``status.packed`` is damaged.
    """
    shown = dict(status)
    if "packed" not in shown:
        return shown
    try:
        compressed = base64.b64decode(shown.pop("packed"), validate=True)
        text = zlib.decompressobj(wbits=31).decompress(compressed, MAX_STATUS_BYTES)  # 31 selects gzip
        return _merged(shown, dict(json.loads(text)))
    except (TypeError, ValueError, zlib.error) as error:
        raise ValueError(f"status.packed is damaged ({error}); restore the job from a backup") from error


def _shortened(status: Document) -> Document:
    """Return the status with only the parts of its lists that a reader needs first."""
    short = {
        **status,
        "conditions": [_short_condition(condition) for condition in status.get("conditions", ())],
        "metrics": _first_metrics(status, "metrics", MAX_SHOWN_METRICS),
        "initialMetrics": _first_metrics(status, "initialMetrics", 1),
    }
    federation = status.get("federation")
    if federation and all(_is_training(site) for site in federation["sites"]):
        short["federation"] = {**federation, "sites": []}
    return short


def _short_condition(condition: Document) -> Document:
    if _NORMAL_STATES.get(condition["type"]) != condition["status"]:
        return condition
    return {name: value for name, value in condition.items() if name != "message"}


def _first_metrics(status: Document, field: str, most: int) -> list[Document]:
    """Return the metric of the summary, the loss, and the first others, in their order in the status."""
    metrics = status.get(field, ())
    of_summary, _, _ = status.get("summary", {}).get("metric", "").rpartition(" ")
    ranked = sorted(metrics, key=lambda metric: (metric["name"] != of_summary, metric["name"] != "loss"))
    return [metric for metric in metrics if metric in ranked[:most]]


def _is_training(site: Document) -> bool:
    return site.get("verdict") == "Approved" and "waitsFor" not in site


def _without_packed_fields(document: Document, prefix: str) -> Document:
    """Return an object without the fields in `PACKED`, and without empty lists and objects."""
    shown: Document = {}
    for name, value in document.items():
        path = prefix + name
        if path in PACKED:
            continue
        rest = _without_packed_fields(value, f"{path}.") if isinstance(value, dict) else value
        if rest not in ([], {}):
            shown[name] = rest
    return shown


def _difference(whole: Document, shown: Document) -> Document:
    """Return the fields that `_merged` needs to restore an object. A list that differs is needed in full."""
    missing: Document = {}
    for name, value in whole.items():
        if value == shown.get(name):
            continue
        if name in shown and isinstance(value, dict):
            missing[name] = _difference(value, shown[name])
        else:
            missing[name] = value
    return missing


def _merged(shown: Document, packed: Document) -> Document:
    whole = dict(shown)
    for name, value in packed.items():
        if isinstance(value, dict) and isinstance(shown.get(name), dict):
            whole[name] = _merged(shown[name], value)
        else:
            whole[name] = value
    return whole
