"""Read the metrics and the weight in the reply of a Flower `ClientApp`.

The *weight* is the metric by which a strategy averages updates, usually the number of examples. Flower allows any
number, while fedjob's exact sums need integers, so fractions are scaled. Replies of the Message API and of the older
`NumPyClient` are both understood.
"""

import math
from collections.abc import Mapping
from numbers import Real
from typing import Any, Final

from flwr.app import ArrayRecord, RecordDict

from fedjob_client.errors import TrainerError
from fedjob_client.trainer import Metrics
from fedjob_protocol.aggregator_api import MAX_EXAMPLES

EXAMPLES: Final = ("num-examples", "num_examples")
"""Name of the number of examples in replies of the Message API, and of a `NumPyClient`."""
WEIGHT_SCALE: Final = 10**9
"""Factor of weights that are not counts, since those of the aggregator are integers."""


def numbers(record: Mapping[str, Any]) -> Metrics:
    """Return the numbers in a record; those of a list are named ``name.0``, ``name.1`` and so on."""
    metrics: Metrics = {}
    for name, entry in record.items():
        value = entry.tolist() if hasattr(entry, "tolist") else entry
        parts = (
            {f"{name}.{index}": part for index, part in enumerate(value)} if isinstance(value, list) else {name: value}
        )
        metrics |= {str(key): float(part) for key, part in parts.items() if isinstance(part, Real)}
    return metrics


def measured(content: RecordDict, key: str) -> tuple[float | None, Metrics]:
    """Return the weight in a reply, which is the metric ``key``, and the other metrics."""
    values: dict[str, Any] = {}
    # Metric records come again at the end, so that they override a config record's value of the same name.
    for name, record in [*content.items(), *content.metric_records.items()]:
        if not isinstance(record, ArrayRecord) and not name.endswith(".status"):
            values |= record
    weight_names = EXAMPLES if key in EXAMPLES else (key,)
    weight = next((values.pop(name) for name in weight_names if name in values), None)
    legacy_counts = [record for name, record in content.metric_records.items() if name.endswith("res.num_examples")]
    if legacy_counts and key in EXAMPLES:  # a NumPyClient's real count overrides a metric of the same name
        weight = legacy_counts[0]["num_examples"]
    if not isinstance(weight, int | float):
        weight = None
    return weight, numbers(values)


def whole_weight(weight: float, key: str) -> int:
    """Return a weight for the aggregator: a count as it is, any other number times `WEIGHT_SCALE`."""
    if not 0 <= weight < math.inf:
        raise TrainerError(f"the weight {key} of the ClientApp's reply is {weight}, expected a number of at least 0")
    is_count = isinstance(weight, int) or (key in EXAMPLES and weight.is_integer())
    return min(round(weight if is_count else weight * WEIGHT_SCALE), MAX_EXAMPLES)


def failed_status(content: RecordDict) -> str | None:
    """Return the error message of a client of the older API, if its status code is not 0, which means OK."""
    statuses = (record for name, record in content.config_records.items() if name.endswith("res.status"))
    return next((str(status["message"]) for status in statuses if status["code"]), None)
