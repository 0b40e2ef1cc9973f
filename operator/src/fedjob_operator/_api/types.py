"""Types of the resource: base classes, scalars, quantities and enumerations.

They match what a Kubernetes structural schema can express, and parse values like the API server: a string is never a
number, a boolean is never an integer, and ``10.0`` is the integer 10, since JSON has only one kind of number.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import (
    AwareDatetime,
    BaseModel,
    BeforeValidator,
    Field,
    GetPydanticSchema,
    JsonValue,
    Strict,
    ValidatorFunctionWrapHandler,
    WithJsonSchema,
    WrapValidator,
)

from fedjob_protocol._kubernetes.objects import as_object as as_object  # noqa: PLC0414 - exported
from fedjob_protocol._kubernetes.objects import entries as entries  # noqa: PLC0414 - exported
from fedjob_protocol._registry.algorithm_traits import IN_SCHEMA
from fedjob_protocol._registry.references import SCRIPT_PATTERN
from fedjob_protocol.wire import DNS_1123_SUBDOMAIN, MAX_SAFE_INTEGER, WORD_PATTERN, Sha256Digest, Whole, integral

PERCENT_PATTERN: Final = r"^([1-9][0-9]?|100)%$"
"""1% to 100%, in whole percents."""
QUANTITY_PATTERN: Final = r"^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[kMGTPE]|[eE][-+]?[0-9]{1,2})?$"
"""A positive Kubernetes quantity of bytes: a decimal number with a binary (Ki, Mi, Gi, …) or decimal suffix."""


def count_of(value: int | str, whole: int) -> int:
    """Return a count, or a percentage of `whole` as a count: rounded up, and at least 1."""
    if isinstance(value, int):
        return value
    percent = int(value.removesuffix("%"))
    return max(1, (percent * whole + 99) // 100)


class Checkpoint(StrEnum):
    """Checkpoints of another job that a model can begin with."""

    BEST = "Best"
    FINAL = "Final"
    ROUND = "Round"


class OnQuorumLoss(StrEnum):
    """Reactions to a round that failed in all its attempts."""

    WAIT = "Wait"
    FAIL = "Fail"


class OnSilence(StrEnum):
    """Reactions to a participant that gives no sign of life."""

    WAIT = "Wait"
    LEAVE_OUT = "LeaveOut"


class LateJoiners(StrEnum):
    """Treatment of clients that were not ready at the start."""

    ACCEPT = "Accept"
    REFUSE = "Refuse"


class ClientPods(StrEnum):
    """Lifetimes of client pods."""

    PER_JOB = "PerJob"
    PER_ROUND = "PerRound"


class EvaluationMode(StrEnum):
    """Programs that evaluate committed models."""

    EVALUATOR = "Evaluator"
    CLIENTS = "Clients"


class ObjectiveMode(StrEnum):
    """Directions in which a metric improves."""

    MAX = "Max"
    MIN = "Min"


class WhenDeleted(StrEnum):
    """Treatment of the checkpoints' volume when the job is deleted."""

    RETAIN = "Retain"
    DELETE = "Delete"


class Phase(StrEnum):
    """States of a job, derived from its conditions."""

    PENDING = "Pending"
    """The operator has not accepted the job yet."""
    AWAITING_APPROVAL = "AwaitingApproval"
    """The job waits for the sites of its federation to approve it, or to have capacity for it."""
    STARTING = "Starting"
    """The aggregator and the clients are starting, for the first time or after a suspension."""
    RUNNING = "Running"
    """The job is working through its rounds."""
    WAITING_FOR_CLIENTS = "WaitingForClients"
    """Too few clients are available. Training continues when enough are back."""
    SUSPENDING = "Suspending"
    """``spec.suspend`` is true, and the pods are being deleted."""
    SUSPENDED = "Suspended"
    """The job has no pods. It continues when ``spec.suspend`` is false again."""
    COMPLETE = "Complete"
    """The job has ended successfully."""
    FAILED = "Failed"
    """The job has ended with an error, which ``status.reason`` names."""


class IntentState(StrEnum):
    """States of the current round, as the operator intends it: ``Open`` means that the aggregator may open it."""

    PROVISIONING = "Provisioning"
    OPEN = "Open"
    EVALUATING = "Evaluating"


class ResultsState(StrEnum):
    """Stages of the delivery of a job's results."""

    CHECKING = "Checking"
    PENDING = "Pending"
    WRITING = "Writing"
    WRITTEN = "Written"


class ConditionType(StrEnum):
    """Types of the conditions that the operator sets. There may be others in a status."""

    ACCEPTED = "Accepted"
    CLIENTS_READY = "ClientsReady"
    AGGREGATOR_READY = "AggregatorReady"
    PROGRESSING = "Progressing"
    SUSPENDED = "Suspended"
    COMPLETE = "Complete"
    FAILED = "Failed"
    GPUS_USED = "GpusUsed"


class ConditionStatus(StrEnum):
    """Values of a condition."""

    TRUE = "True"
    FALSE = "False"
    UNKNOWN = "Unknown"


MAX_CLIENTS = 10_000
MAX_ROUNDS = 1_000_000
MAX_WEIGHT_RATIO = 1_000_000
MAX_SECONDS = 31_536_000
"""Longest duration anywhere in the resource: 365 days, in seconds."""
MAX_GROUPS = 64
DNS_1035 = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"
"""A DNS-1035 label: lower-case letters, digits and dashes, beginning with a letter and not ending with a dash."""
CLASS_PATTERN = r"^[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_.]*$"
"""A class in a module: ``package.module:Class``."""
TRAINER_PATTERN = f"{CLASS_PATTERN}|{SCRIPT_PATTERN}"
STRATEGY_PATTERN = f"{WORD_PATTERN}|{CLASS_PATTERN}"
CONTROLLER_PATTERN = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?/[-A-Za-z0-9._/]+$"
"""The name of a controller under its domain, as in ``managedBy`` of a batch Job."""
_RFC_3339 = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T")


Document = dict[str, Any]
"""A Kubernetes object, or a part of one, as JSON."""


def dump(model: BaseModel) -> Document:
    """Return a model as a JSON document like the API server's: in camelCase, without absent fields."""
    return model.model_dump(mode="json", by_alias=True, exclude_none=True)


def named(items: object, name: object) -> Document:
    """Return the entry with this name in a list, as of containers or volumes; an empty one if there is none."""
    return next((item for item in entries(items) if item.get("name") == name), {})


def _count_or_percent(least: int) -> tuple[BeforeValidator, WithJsonSchema]:
    """Return the validator and the schema of a count of at least `least`, or a percentage such as "20%"."""

    def check(value: object) -> object:
        value = integral(value)
        if isinstance(value, str):
            if re.fullmatch(PERCENT_PATTERN, value) is None:
                raise ValueError(f'should be a count, or a percentage from "1%" to "100%", but is "{value}"')
        elif isinstance(value, bool) or not isinstance(value, int):
            # pydantic reports a ValueError with its field, but not a TypeError
            raise ValueError('should be an integer or a percentage such as "20%"')  # noqa: TRY004
        elif not least <= value <= MAX_CLIENTS:
            raise ValueError(f"should be from {least} to {MAX_CLIENTS}, or a percentage")
        return value

    # "minimum" and "maximum" only apply to numbers, "pattern" only to strings: no union is needed.
    return BeforeValidator(check), WithJsonSchema(
        {
            "x-kubernetes-int-or-string": True,
            "anyOf": [{"type": "integer"}, {"type": "string"}],
            "minimum": least,
            "maximum": MAX_CLIENTS,
            "pattern": PERCENT_PATTERN,
            "maxLength": 4,
        }
    )


def _utc_time(value: object, parse: ValidatorFunctionWrapHandler) -> datetime:
    """Accept only RFC 3339 text and datetimes: pydantic would parse a number as seconds since 1970."""
    is_text = isinstance(value, str) and _RFC_3339.match(value) is not None
    if not is_text and not isinstance(value, datetime):
        # pydantic reports a ValueError with its field, but not a TypeError
        raise ValueError("should be an RFC 3339 time such as 2026-01-31T12:00:00Z")
    time: datetime = parse(value)
    try:
        return time.astimezone(UTC)
    except OverflowError as error:
        raise ValueError("is outside of the years 1 to 9999 in UTC") from error


Bool = Annotated[bool, Strict()]
Text = Annotated[str, Strict(), Field(max_length=1024)]
"""A string of at most 1,024 characters."""
TrainerName = Annotated[str, Strict(), Field(max_length=253, pattern=TRAINER_PATTERN)]
StrategyName = Annotated[str, Strict(), Field(min_length=1, max_length=253, pattern=STRATEGY_PATTERN)]
"""A built-in name, that of an entry point, or ``module:Class``."""
ControllerName = Annotated[str, Strict(), Field(max_length=63, pattern=CONTROLLER_PATTERN)]
"""The name of a controller, such as ``example.com/controller``."""
MetricName = Annotated[str, Strict(), Field(min_length=1, max_length=64)]
Label = Annotated[str, Strict(), Field(min_length=1, max_length=40, pattern=DNS_1035)]
"""A DNS-1035 label of at most 40 characters: names of jobs and groups, so that derived names fit into 63."""
ObjectName = Annotated[str, Strict(), Field(min_length=1, max_length=253, pattern=DNS_1123_SUBDOMAIN)]
"""The name of another Kubernetes object."""
Quantity = Annotated[str, Strict(), Field(min_length=1, max_length=32, pattern=QUANTITY_PATTERN)]
"""A Kubernetes quantity such as ``1Gi``."""
Digest = Annotated[Sha256Digest, Strict(), Field(max_length=71)]
Seconds = Annotated[int, Whole(1, MAX_SECONDS)]
"""A duration of 1 second to 365 days."""
SecondsOrZero = Annotated[int, Whole(0, MAX_SECONDS)]
"""A duration of at most 365 days."""
Index = Annotated[int, Whole(0, MAX_CLIENTS - 1)]
NumClients = Annotated[int, Whole(0, MAX_CLIENTS)]
SomeClients = Annotated[int, Whole(1, MAX_CLIENTS)]
RoundNumber = Annotated[int, Whole(0, MAX_ROUNDS)]
"""The number of a round; 0 is the initial model."""
NumRounds = Annotated[int, Whole(1, MAX_ROUNDS)]
Counter = Annotated[int, Whole(0, MAX_SAFE_INTEGER)]
"""A number that only increases."""
Time = Annotated[AwareDatetime, WrapValidator(_utc_time)]
"""A time in UTC; an RFC 3339 string in documents."""
CountOrPercent = Annotated[int | str, *_count_or_percent(1)]
"""A count of at least 1, or "1%" to "100%"."""
CountOrPercentOrZero = Annotated[int | str, *_count_or_percent(0)]
"""A count, or "1%" to "100%"."""


def _strategy_parameters() -> Document:
    """Return the schema of each parameter of the built-in strategies that the CRD describes.

    A parameter has the same range in all strategies that have it. Its default may differ, and is left out.
    """
    schemas = [parameters.model_json_schema()["properties"] for parameters in IN_SCHEMA.values()]
    return {
        name: {key: value for key, value in schema.items() if key != "default"}
        for properties in schemas
        for name, schema in properties.items()
    }


def _strategy_schema(_core_schema: object, _handler: object) -> Document:
    """Return the JSON schema of ``strategy.parameters``. It is computed on demand, since that parses source files."""
    return {
        "type": "object",
        "title": "StrategyParameters",
        "properties": _strategy_parameters(),
        "x-kubernetes-preserve-unknown-fields": True,
    }


StrategyParameters = Annotated[Mapping[str, JsonValue], GetPydanticSchema(get_pydantic_json_schema=_strategy_schema)]
"""Any JSON object; `fedjob_operator._validation` checks the parameters of built-in strategies."""
