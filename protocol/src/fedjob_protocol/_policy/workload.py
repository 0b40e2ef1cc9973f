"""The questions that a site asks a workload about a job: the base class of the part ``policy``.

A workload's ``policy.py`` says why a site refuses such a job, which columns the job reads, and how to describe it to
the site's people. The coordinator's forecast and a federation's hub load that file too, so it imports only the
protocol, no NumPy, and reads no file.

A job is *permitted* once it has passed all of the site's rules.
"""

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from pydantic import ValidationError
from typing_extensions import override

from fedjob_protocol._codes.validation_errors import describe
from fedjob_protocol._policy.output import OutputGroup
from fedjob_protocol._policy.terms import Consents, Objection, SiteTerms
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._registry.workloads import MissingWorkloadError, all_parts, load_part, workloads_of
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_protocol.wire import Message

MAX_GENERATED_BYTES: Final = 128 << 20
"""Largest model, and largest synthetic data set, that a site creates from a job's settings alone."""
MAX_LAYER_WIDTH: Final = 4096
"""Widest layer of such a model. A training needs memory for this many values per example."""


@dataclass(frozen=True, slots=True)
class ColumnUse:
    """The columns that a workload selects itself, including the outcome."""

    keys: frozenset[str]
    takes_all: bool
    """True if the job also takes every further column that a site offers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditFields:
    """A workload's additions to the lines of the audit log."""

    every_line: dict[str, str] = field(default_factory=dict)
    """Values for the log's own fields, such as ``outcome``."""
    analysis: dict[str, str] = field(default_factory=dict)
    """Further entries of ``analysis``, which only the line ``join`` has."""


class WorkloadPolicy:
    """The answers for a job that belongs to no workload. A workload overrides those that differ.

    A job comes from a server that the site does not trust. Methods must cope with invalid settings, and with a job that
    has only the workload's model or only its algorithm, unless their docstring speaks of a permitted job.
    """

    outputs: ClassVar[OutputGroup[Any] | None] = None
    """The figures that only this workload sends, for the manual."""
    statistics: ClassVar[frozenset[Purpose]] = frozenset()
    """The workload's own steps between rounds, which the approval of a job covers."""
    drafted_algorithms: ClassVar[tuple[str, ...]] = ()
    """The workload's algorithms that a drafted policy lists."""
    draft_comment: ClassVar[str | None] = None
    """A comment above ``trainers`` in a drafted policy."""
    explanation: ClassVar[str | None] = None
    """The workload's analyses in a few plain words, for the person who approves a project."""
    shares_model: ClassVar[bool] = False
    """True if a project's researchers get the final checkpoint. That of an analysis holds totals, and is withheld."""

    def objections(self, job: ClientConfig, terms: SiteTerms) -> Iterable[Objection]:
        """Yield why a site refuses this kind of job. These rules come before those on algorithms and trainers."""
        return ()

    def size_objections(self, job: ClientConfig) -> Iterable[Objection]:
        """Yield why a site cannot create the job's model from its parameters."""
        is_built_in = job.trainer is None and job.model.name in MODELS
        if not is_built_in:
            return
        settings = model_settings(job.model)
        if isinstance(settings, Objection):
            yield settings
        elif getattr(settings, "layer_width", 0) > MAX_LAYER_WIDTH:
            yield Objection(f"limits.maxModelBytes: the layers at a site are at most {MAX_LAYER_WIDTH} wide")

    def model_objections(self, job: ClientConfig, terms: SiteTerms) -> Iterable[Objection]:
        """Yield why a site does not load the job's model. It asks again before it predicts with a finished one."""
        return ()

    def foreseen_objections(self, job: ClientConfig, terms: SiteTerms) -> Iterable[Objection]:
        """Yield, for the forecast, the refusals that the workload's checks on rows will raise under these terms."""
        return ()

    def site_model(self, job: ClientConfig, terms: SiteTerms) -> ModelConfig:
        """Return the model of a permitted job, with the settings that the site decides."""
        return job.model

    def max_model_bytes(self, job: ClientConfig) -> int:
        """Return the largest size of a permitted job's model. The site's own limit applies as well."""
        return min(job.max_model_bytes, MAX_GENERATED_BYTES)

    def needed_folders(self, job: ClientConfig, terms: SiteTerms) -> dict[str, str]:
        """Return the site's folders that a permitted job needs besides its data, each with the refusal if absent."""
        return {}

    def column_use(self, job: ClientConfig, offered: Iterable[str] = ()) -> ColumnUse | None:
        """Return the columns that a job reads, given the keys on offer; ``None`` if ``data.parameters`` decide."""
        return None

    def purpose(self, job: ClientConfig, aim: str, terms: SiteTerms | None) -> Iterable[str]:
        """Yield sentences that say what a job computes; none leaves that to the engine.

        ``aim`` is empty, or like ``' to predict the column "ill"'``. Only a permitted job comes with ``terms``.
        """
        return ()

    def sent(self, job: ClientConfig, consents: Consents) -> Iterable[str]:
        """Yield a line for each of the `outputs` that a permitted job gets."""
        return ()

    def risks(self, job: ClientConfig) -> Iterable[str]:
        """Yield sentences on what the figures of a permitted job can reveal despite its protection."""
        return ()

    def readable_parameters(self, job: ClientConfig) -> dict[str, str]:
        """Return texts for those parameters of the algorithm that a person could not read as JSON."""
        return {}

    def unexplained_parameters(self, job: ClientConfig) -> dict[str, Any] | None:
        """Return the algorithm's parameters that `purpose` leaves out; ``None`` if it explains none of them."""
        return None

    def log_line(self, job: ClientConfig) -> str | None:
        """Return a description of a permitted job for the client's log."""
        return None

    def audit_fields(self, job: ClientConfig) -> AuditFields:
        """Return what the audit log records of a job, whether or not the site accepts it."""
        return AuditFields()

    def audited_choices(self, asked: ModelConfig, loaded: ModelConfig) -> dict[str, Any]:
        """Return entries for the audit log's ``analysis`` that tell what `site_model` has changed."""
        return {}

    def trainer_warnings(self, trainers: Collection[str]) -> Iterable[str]:
        """Yield what a site's owner agrees to by listing these trainers in the policy."""
        return ()

    def data_warnings(self, data_format: str, *, has_label: bool) -> Iterable[str]:
        """Yield what a site's owner should know before offering images or texts."""
        return ()


class _MissingPolicy(WorkloadPolicy):
    """Stands in for a ``policy.py`` that is absent. The defaults would accept figures that nobody has described."""

    def __init__(self, problem: str) -> None:
        self._objection = Objection(f"algorithms: {problem}")

    @override
    def objections(self, job: ClientConfig, terms: SiteTerms) -> Iterable[Objection]:
        return [self._objection]

    @override
    def model_objections(self, job: ClientConfig, terms: SiteTerms) -> Iterable[Objection]:
        return [self._objection]


def policies_of(job: ClientConfig) -> list[WorkloadPolicy]:
    """Return the policy of the workload that owns a job's algorithm, and then of the one that owns its model."""
    built_in_model = job.model.name if job.trainer is None else None
    workloads = reversed(workloads_of(built_in_model, job.site_algorithm.name))
    return list(map(_policy_part, workloads))


def _policy_part(workload: str) -> WorkloadPolicy:
    try:
        policy = load_part(workload, "policy", WorkloadPolicy)
    except MissingWorkloadError as error:
        return _MissingPolicy(str(error))
    problem = f"the workload {workload} does not say what leaves a site; use another model or algorithm"
    return policy or _MissingPolicy(problem)


def policy_of(job: ClientConfig) -> WorkloadPolicy:
    """Return the policy of a job's workload, or the defaults. A job with two workloads is never permitted."""
    policies = policies_of(job)
    return policies[0] if policies else WorkloadPolicy()


def all_policies() -> list[WorkloadPolicy]:
    """Return the policies of all workloads, for a question that is not about one job."""
    return all_parts("policy", WorkloadPolicy)


def model_settings(model: ModelConfig) -> Message | Objection:
    """Return the validated parameters of a built-in model, or the objection to them."""
    schema = MODELS[model.name]
    try:
        return schema.model_validate(dict(model.parameters))
    except ValidationError as error:
        return Objection(f"model.parameters: {describe(error, schema)}", is_invalid=True)
