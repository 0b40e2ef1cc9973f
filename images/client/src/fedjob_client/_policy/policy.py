"""The schema of a site's policy, ``site.yaml``: what jobs from another organisation may do with the site's data.

`SiteFile` refuses whatever it does not list. A client that was started without a file has a plain `SitePolicy`, which
also allows the built-in models. The rules on rows are the same for both. The manual explains each field in
``docs/consortium/policy.md``.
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
from fedjob_protocol._federation.analyses import ListedAnalyses
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._federation.names import Label
from fedjob_protocol._policy import sum_rules, terms
from fedjob_protocol._policy.workload import all_policies
from fedjob_protocol._privacy.secure_api import Identity
from fedjob_protocol._privacy.settings import MAX_PARTIES, MIN_PARTIES
from fedjob_protocol._registry.builtin import TRAITS, WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.workloads import is_installed
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.declaration import STUDY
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
    """A dataset of the site. Other keys are its parameters, which a job cannot change."""

    model_config = ConfigDict(extra="allow", frozen=True)

    name: str | None = None
    """The built-in dataset that reads the file, such as ``table``. All sites of a job need the same one, so it is best
    to state it. By default, the file's extension decides."""
    path: str | None = None
    """A file or folder relative to the policy, or the URL of an object store or a database. The parameter ``testPath``
    is found in the same way, and otherwise in the current directory."""
    offer: ColumnOffers = Field(default={})
    """The only columns that jobs see, as a list of names or with a rule for each name. By default, jobs see all columns
    that are not in ``ignore``."""


class QueryData(SiteData):
    """A table in a database. In any other data set, ``query`` may be a parameter of the site's own trainer."""

    query: str
    """The ``SELECT`` statement that gives the rows, if ``path`` names a database."""


def query_of(entry: SiteData) -> str | None:
    """Return the query that gives a data set's rows, if its path names a database."""
    return entry.query if isinstance(entry, QueryData) else None


DEFAULT_MAX_BUNDLE_BYTES: Final = 4 << 30


class Limits(Message):
    """Limits of each job. Synthetic data and built-in models are also limited to 128 MiB each, except listed bases."""

    max_model_bytes: Annotated[int, BeforeValidator(_bytes), Field(ge=1)] = DEFAULT_MAX_MODEL_BYTES
    """Largest size of the weights that are sent or received, and of each answer to a query. It may be written as
    ``64Mi``."""
    max_bundle_bytes: Annotated[int, BeforeValidator(_bytes), Field(ge=1)] = Field(
        default=DEFAULT_MAX_BUNDLE_BYTES, exclude_if=lambda value: value == DEFAULT_MAX_BUNDLE_BYTES
    )
    """Largest bundle of code and packages that a job may bring. The bundles of all jobs that wait for approval share
    this room on the site's disk."""
    epochs_per_round: Annotated[int, Field(ge=1)] | None = None
    """Largest ``training.epochs``. By default, there is no limit."""
    steps_per_round: Annotated[int, Field(ge=1)] | None = Field(default=None, exclude_if=is_absent)
    """Largest ``training.localSteps``. By default, such jobs are refused, because an update from a few steps may come
    from a single row, and reveal it."""
    jobs: Annotated[int, Field(ge=1)] | None = None
    """Most jobs that the agent of a federation runs at once."""
    image_size: Annotated[int, Field(ge=1)] = 512
    """Largest ``imageSize`` of a pretrained model, in pixels."""
    max_length: Annotated[int, Field(ge=1)] = 2048
    """Largest ``maxLength`` of a pretrained model, in tokens."""
    lora_rank: Annotated[int, Field(ge=1)] = 128
    """Largest rank of a pretrained model's adapters."""


class Reported(Message):
    """Limits on the metrics and errors that the client reports."""

    metrics: tuple[str, ...] | None = None
    """The only metrics that the server receives. By default, it receives all."""
    errors: Literal["type", "message"] = "type"
    """Send only the type of an error, or also its message, which can quote the data."""
    local_baseline: StrictBool = Field(default=False, exclude_if=is_absent)
    """Send the metrics of a model trained on this site's data alone. A client without a policy file sends them. Under
    secure aggregation, no client does."""


class Allowance(StrEnum):
    """A leak that a site accepts although it demands privacy; see docs/consortium/policy.md."""

    CHANGING_ROSTER = sum_rules.CHANGING_ROSTER
    """A secure sum may lack some of the listed sites, so the difference of two sums may show one site."""
    UNEQUAL_WEIGHTS = sum_rules.UNEQUAL_WEIGHTS
    """Updates are weighted by their numbers of examples, so a sum may show small values of one."""
    UNEQUAL_TRAINING = sum_rules.UNEQUAL_TRAINING
    """Groups have their own steps, epochs or batch sizes, so two sums may differ in the update of one site."""
    EXACT_EVALUATION = "ExactEvaluation"
    """Models are evaluated without noise."""


_SumAllowance = Literal[Allowance.CHANGING_ROSTER, Allowance.UNEQUAL_WEIGHTS, Allowance.UNEQUAL_TRAINING]


class SecureRule(Message):
    """A site's demand for secure aggregation. All sites that it lists must have the same."""

    parties: Mapping[Identifier, Identity] = Field(min_length=MIN_PARTIES, max_length=MAX_PARTIES)
    """The public key of each site by its name, including this site's. ``fedjob-client key`` prints it."""
    allow: tuple[_SumAllowance, ...] = ()
    """Risks that the site accepts. ``ChangingRoster`` allows a sum of any three listed sites, so the server can
    subtract two totals and learn an update. ``UnequalWeights`` allows weights by the number of examples, so a total can
    show small values of an update. ``UnequalTraining`` allows groups with their own steps, epochs or batch size, so the
    server can repeat a round with other values for one site, and subtract the totals."""

    @field_validator("parties")
    @classmethod
    def _distinct(cls, parties: Mapping[str, str]) -> Mapping[str, str]:
        if len(set(parties.values())) < len(parties):
            raise ValueError("two parties have the same key")
        return parties


class _FederationRule(Message):
    """A demand for secure aggregation with the sites of a federation, whose keys the site confirms."""

    federation: Label
    """In place of ``parties``: the name of the federation whose sites take part. The site confirms their keys."""
    allow: tuple[_SumAllowance, ...] = ()


class RecordRule(Message):
    """The budget of differential privacy for the rows of one dataset, across all jobs and servers.

    The policy must set all parameters of that dataset except ``classWeights``. A table needs ``statistics`` and a
    ``label`` that ``classes``, ``positive`` or ``numeric`` describes. Each other column that jobs may use must be in
    ``numeric`` or ``categorical``, and ``missing: Drop`` is refused.
    """

    epsilon: Annotated[float, Field(gt=0, le=1e6)]
    """The largest privacy loss of all jobs together."""
    delta: Annotated[float, Field(ge=1e-30, le=0.1)] = 1e-5
    """The probability with which epsilon may be exceeded."""
    allow: tuple[Literal[Allowance.EXACT_EVALUATION], ...] = ()
    """``ExactEvaluation`` lets the site evaluate models, which gives up the protection of the held-out rows."""


class Required(Message):
    """Privacy without which the site refuses a job."""

    secure_aggregation: SecureRule | None = None
    """Accept only jobs with secure aggregation among these sites."""
    record_privacy: Mapping[str, RecordRule] = Field(default={})
    """The budget of differential privacy for each dataset, by its name in ``data``."""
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
    """The datasets that jobs may use, by the names that jobs use for them. A job cannot name a path."""
    trainers: tuple[str, ...] = ()
    """The models and code that jobs may run: ``builtin:logistic``, ``package.module:Class``, or a script with exactly
    its arguments, such as ``train.py --lr 0.1`` or ``torchrun --nproc-per-node 2 train.py``."""
    bases: ListedBases = ()
    """The pretrained models that jobs may load. ``NAME`` allows only the files of the newest commit on the main
    branch. ``NAME@REVISION`` allows one commit, written with all 40 digits. ``{NAME: FOLDER}`` uses the site's own
    copy, and the job must then state its ``digest``."""
    algorithms: _Algorithms = (PLAIN_UPDATES, "Newton", "FedNova", "Scaffold")
    """Names as in ``spec.strategy``. The defaults are spelled out, so that an upgrade allows no further analysis."""
    limits: Limits = Limits()
    """Limits on the size and the work of each job."""
    report: Reported = Reported()
    """The metrics and errors that the server receives."""
    statistics: Disclosure | None = None
    """The disclosure limits for tables; ``{}`` gives the defaults. Without this key, no statistics leave the site,
    and trainings are held to the defaults."""
    require: Required = Required()
    """Secure aggregation or differential privacy, without which the site refuses a job."""
    approval: ApprovalMode | None = None
    """In a federation: ``Ask``, the default, lets a person approve each job. ``Policy`` leaves that to the policy,
    except for analyses that it does not list."""
    analyses: ListedAnalyses = Field(default=(), exclude_if=lambda analyses: not analyses)
    """The studies, trees, fits by Newton and installed analyses that need no person outside a project. Each has a
    ``name`` and the arguments of ``fit``. ``fedjob-client check`` prints the entry for a manifest."""
    trust_researchers: StrictBool = Field(default=False, exclude_if=is_absent)
    """Run analyses that no list has, without asking a person. Researchers can then read single patients."""
    code: Literal["Never", "Ask"] = "Never"
    """In a federation: whether jobs may bring code, which a person has to approve."""
    inputs: tuple[str, ...] = ()
    """In a federation: files and folders that the site's own trainers read, as paths or patterns. Each job with such a
    trainer works in a copy of the agent's working folder, which has only these, the Python files and its data."""

    is_complete: ClassVar[bool] = False
    """True if everything that is not listed is refused, also built-in models and data."""

    @field_validator("analyses")
    @classmethod
    def _are_valid(cls, entries: ListedAnalyses) -> ListedAnalyses:
        for entry in entries:
            if "formula" in entry.arguments and not is_installed(WORKLOAD_OF_ALGORITHM[STUDY]):
                continue  # the site refuses every study, and its other jobs go on
            try:
                entry.analysis(data=None)
            except ValueError as error:
                raise ValueError(f"{entry.name!r}: {error}") from None
        return entries

    @property
    def serves_one_job(self) -> bool:
        """True for a site without a policy file. A client without data or trainers of its own is no site."""
        return not self.is_complete and bool(self.data or self.trainers)

    @property
    def disclosure(self) -> Disclosure:
        """The limits on what leaves the site. The defaults hold also for a policy without ``statistics``."""
        return self.statistics or Disclosure()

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
    """The algorithms that jobs may use, as in ``spec.strategy.name``. ``FedAvg`` stands for every strategy that takes
    plain updates, and ``Study`` allows formulas. With ``approval``, the default also has ``Study``. An upgrade never
    adds to the default."""

    is_complete: ClassVar[bool] = True


def drafted_algorithms() -> tuple[str, ...]:
    """Return the algorithms that a drafted policy lists."""
    of_workloads = [name for policy in all_policies() for name in policy.drafted_algorithms]
    return (PLAIN_UPDATES, "Newton", *of_workloads)


NO_SITE: Final = SitePolicy()
"""The policy without a file and options."""
