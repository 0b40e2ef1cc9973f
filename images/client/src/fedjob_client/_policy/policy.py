"""The schema of a site's policy, ``site.yaml``: what jobs from another organisation may do with the site's data.

There are three levels. `SitePolicy` serves a client that was started without a file, and allows built-in models.
`SiteFile` refuses whatever it does not list. `StrictFile` can also list the only columns that jobs see. The manual
explains each field in ``docs/consortium/policy.md``.
"""

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    StrictBool,
    field_validator,
    model_validator,
)

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._policy.base_list import ListedBases
from fedjob_client._policy.column_offer import ColumnOffers
from fedjob_protocol._codes.metric_names import is_loss
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._federation.names import Label
from fedjob_protocol._policy import sum_rules, terms
from fedjob_protocol._policy.workload import all_policies
from fedjob_protocol._privacy.secure_api import Identity
from fedjob_protocol._privacy.settings import MAX_PARTIES, MIN_PARTIES
from fedjob_protocol._registry.builtin import TRAITS
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.wire import Identifier, Message, is_absent

DEFAULT_MAX_MODEL_BYTES: Final = 1 << 30
BUILT_IN: Final = terms.BUILT_IN
"""Start of the names of built-in models among the trainers."""
PLAIN_UPDATES: Final = terms.PLAIN_UPDATES
"""Stands for all strategies without code for the sites, which a site cannot tell apart."""
_UNITS: Final = {"": 1, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "k": 10**3, "M": 10**6, "G": 10**9}


def _bytes(value: Any) -> Any:
    """Convert a size such as ``512Mi``."""
    if not isinstance(value, str):
        return value
    if match := re.fullmatch(r"(\d{1,15})(Ki|Mi|Gi|k|M|G|)", value):
        number, unit = match.groups()
        return int(number) * _UNITS[unit]
    raise ValueError("expected a number of bytes, or a size such as 64Mi")


def algorithm_name(given: str) -> str:
    """Return the name by which jobs ask for an entry of ``algorithms``; raise `ValueError` if none could."""
    name = given.removeprefix(BUILT_IN)
    is_built_in = name in TRAITS
    if given.startswith(BUILT_IN) and not is_built_in:
        raise ValueError(f"{name} is not built in; correct the name")
    runs_only_at_server = is_built_in and not TRAITS[name].has_site_code
    if runs_only_at_server and name != PLAIN_UPDATES:
        raise ValueError(f"a site cannot tell {name} from other strategies with plain updates; write {PLAIN_UPDATES}")
    if not re.fullmatch(r"[-\w.]+(:[\w.]+)?", name):
        raise ValueError(f"{given!r} is neither a name nor module:Class; list each algorithm as spec.strategy names it")
    return name


_Algorithms = tuple[Annotated[str, AfterValidator(algorithm_name)], ...]


class SiteData(BaseModel):
    """A data set of the site. Other fields are its parameters, which a job cannot change."""

    model_config = ConfigDict(extra="allow", frozen=True)

    name: str | None = None
    """The built-in data set that reads it. Default: by the file's extension."""
    path: str | None = None


class StrictData(SiteData):
    """A data set of a strict policy. In any other, ``offer`` may be a parameter of the site's own trainer."""

    offer: ColumnOffers = Field(default={})
    """The only columns that jobs see. Default: all that are not ignored."""


class QueryData(StrictData):
    """A table in a database. In any other data set, ``query`` may be a parameter of the site's own trainer."""

    query: str


def query_of(entry: SiteData) -> str | None:
    """Return the query that gives a data set's rows, if its path names a database."""
    return entry.query if isinstance(entry, QueryData) else None


class Limits(Message):
    """Limits of each job."""

    max_model_bytes: Annotated[int, BeforeValidator(_bytes), Field(ge=1)] = DEFAULT_MAX_MODEL_BYTES
    epochs_per_round: Annotated[int, Field(ge=1)] | None = None
    steps_per_round: Annotated[int, Field(ge=1)] | None = Field(default=None, exclude_if=is_absent)
    """Largest ``training.localSteps``. Without it the setting is refused: a few steps may use only a few rows."""
    jobs: Annotated[int, Field(ge=1)] | None = None
    """Most jobs that the agent of a federation runs at once."""
    image_size: Annotated[int, Field(ge=1)] = 512
    """Largest ``imageSize`` of a pretrained model, in pixels."""
    max_length: Annotated[int, Field(ge=1)] = 2048
    """Largest ``maxLength`` of a pretrained model, in tokens."""
    lora_rank: Annotated[int, Field(ge=1)] = 128
    """Largest rank of its adapters."""


class Reported(Message):
    """Limits on the metrics and errors that the client reports."""

    metrics: tuple[str, ...] | None = None
    """Names of the metrics; ``None``: all."""
    errors: Literal["type", "message"] = "type"
    local_baseline: StrictBool = Field(default=False, exclude_if=is_absent)
    """Report how a model trained alone compares. A client without a policy file does; in a masked job, none does."""


class Allowance(StrEnum):
    """A leak that a site accepts although it demands privacy; see docs/consortium/policy.md."""

    CHANGING_ROSTER = sum_rules.CHANGING_ROSTER
    """A secure sum may lack some of the listed sites, so the difference of two sums may show one site."""
    UNEQUAL_WEIGHTS = sum_rules.UNEQUAL_WEIGHTS
    """Updates are weighted by their numbers of examples, so a sum may show small values of one."""
    EXACT_EVALUATION = "ExactEvaluation"
    """Models are evaluated without noise."""


class SecureRule(Message):
    """A site's demand for secure aggregation. All sites that it lists must have the same."""

    parties: Mapping[Identifier, Identity] = Field(min_length=MIN_PARTIES, max_length=MAX_PARTIES)
    """Public keys from ``fedjob-client key`` by a name, including this site's."""
    allow: tuple[Literal[Allowance.CHANGING_ROSTER, Allowance.UNEQUAL_WEIGHTS], ...] = ()

    @field_validator("parties")
    @classmethod
    def _distinct(cls, parties: Mapping[str, str]) -> Mapping[str, str]:
        if len(set(parties.values())) < len(parties):
            raise ValueError("two parties have the same key")
        return parties


class _FederationRule(Message):
    """A demand for secure aggregation with the sites of a federation, whose keys the site confirms."""

    federation: Label
    allow: tuple[Literal[Allowance.CHANGING_ROSTER, Allowance.UNEQUAL_WEIGHTS], ...] = ()


class RecordRule(Message):
    """The budget of differential privacy for the rows of one data set, across all jobs and servers."""

    epsilon: Annotated[float, Field(gt=0, le=1e6)]
    delta: Annotated[float, Field(ge=1e-30, le=0.1)] = 1e-5
    allow: tuple[Literal[Allowance.EXACT_EVALUATION], ...] = ()


class Required(Message):
    """Privacy without which the site refuses a job."""

    secure_aggregation: SecureRule | None = None
    record_privacy: Mapping[str, RecordRule] = Field(default={})
    """The rules for the differential privacy of records, by the name of a data set."""
    federation_rule: _FederationRule | None = None
    """Set in place of `secure_aggregation` if that names a federation. Such a policy alone accepts no job."""

    @property
    def has_secure_rule(self) -> bool:
        """True if the site demands secure aggregation, with listed parties or with those of a federation."""
        return self.secure_aggregation is not None or self.federation_rule is not None

    @model_validator(mode="before")
    @classmethod
    def _by_federation(cls, fields: Any) -> Any:
        """Move a ``secureAggregation`` that names a federation to `federation_rule`."""
        rule = fields.get("secureAggregation") if isinstance(fields, dict) else None
        if not isinstance(rule, dict) or "federation" not in rule:
            return fields
        if "parties" in rule:
            raise ValueError("secureAggregation has both federation and parties; remove one")
        other_fields = {key: value for key, value in fields.items() if key != "secureAggregation"}
        return other_fields | {"federationRule": rule}

    @field_validator("secure_aggregation", mode="before")
    @classmethod
    def _has_value(cls, rule: Any) -> Any:
        if rule is None:
            raise ValueError("has no value, which would demand nothing; give federation or parties, or remove the line")
        return rule


class SitePolicy(Message):
    """A site's policy, from its file and the client's command line."""

    data: Mapping[str, SiteData] = Field(default={})
    """Data sets that jobs may use, by name."""
    trainers: tuple[str, ...] = ()
    """``package.module:Class``, a script with all its arguments, or ``builtin:`` and the name of a model."""
    bases: ListedBases = ()
    """The pretrained models that built-in trainers may load."""
    algorithms: _Algorithms = (PLAIN_UPDATES, "Newton", "FedNova", "Scaffold")
    """Names as in ``spec.strategy``. The defaults are spelled out, so that an upgrade allows no further analysis."""
    limits: Limits = Limits()
    report: Reported = Reported()
    statistics: Disclosure | None = None
    """Limits on the statistics of tables; ``None``: none leave the site."""
    require: Required = Required()
    strict: StrictBool = False
    """Accept formulas, and hold every job to the rules on small groups and similar rows."""
    approval: ApprovalMode | None = None
    """In a federation: who approves a job. Default: a person."""
    code: Literal["Never", "Ask"] = "Never"
    """In a federation: whether jobs may bring code, which a person has to approve."""

    is_complete: ClassVar[bool] = False
    """True if everything that is not listed is refused, also built-in models and data."""

    def shown(self, metrics: Mapping[str, float]) -> dict[str, float]:
        """Return the metrics that the server may learn."""
        allowed = self.report.metrics
        return {name: value for name, value in metrics.items() if allowed is None or name in allowed or name == "epoch"}

    def shown_report(self, report: TrainingReport) -> TrainingReport:
        """Return a report of a training with the metrics that the server may learn."""
        has_empty_notices = report.notices == ()  # these are sent as None
        if self.report.metrics is None and not has_empty_notices:
            return report
        epochs = tuple(self.shown(epoch) for epoch in report.epochs)
        tells_loss = self.report.metrics is None or any(map(is_loss, self.report.metrics))
        notices = report.notices or ()
        if not tells_loss:
            notices = tuple(notice for notice in notices if notice != Notice.NON_FINITE_LOSS)
        metrics = self.shown(report.metrics)
        return report.model_copy(update={"metrics": metrics, "epochs": epochs, "notices": notices or None})


class SiteFile(SitePolicy):
    """A policy from a file."""

    algorithms: _Algorithms = (PLAIN_UPDATES, "Newton")
    """The default has those that ran before policies had this field, so an old file allows nothing new."""

    is_complete: ClassVar[bool] = True


def strict_algorithms() -> tuple[str, ...]:
    """Return the algorithms that a strict policy allows unless it lists others."""
    of_workloads = [name for policy in all_policies() for name in policy.strict_algorithms]
    return (PLAIN_UPDATES, "Newton", *of_workloads)


class StrictFile(SiteFile):
    """A policy with ``strict: true``."""

    data: Mapping[str, StrictData] = Field(default={})
    algorithms: _Algorithms = Field(default_factory=strict_algorithms)


NO_SITE: Final = SitePolicy()
"""The policy without a file and options."""
