"""A site's rules on the method of a job: its workload, algorithm, trainer, length of training, and model.

Each rule takes the job and the site's terms, and yields the reasons to refuse. Algorithms and trainers are compared by
name, before anything is imported. Both a site and the coordinator's forecast apply these rules.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._policy.script_commands import listed_entry, trainer_entry
from fedjob_protocol._policy.terms import BUILT_IN, PLAIN_UPDATES, Objection, SiteTerms, TrainingLimits
from fedjob_protocol._policy.workload import policies_of, policy_of
from fedjob_protocol._privacy.settings import PrivacyUnit, differential, secure_aggregation
from fedjob_protocol._registry.builtin import MODEL_TRAITS, TRAITS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.references import is_script, module_of
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.config import ClientConfig

_MAX_QUOTED: Final = 500
"""The most characters of a command that a refusal repeats."""


def method_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Yield the objections to a job's method, in the order in which a site reports them."""
    if terms.demands_secure_sums and not secure_aggregation(job.privacy):
        remedy = "add spec.privacy.secureAggregation; if the manifest has it, the cluster's CRD or operator is too old"
        yield Objection(f"require.secureAggregation: the job has no secure aggregation; {remedy}")

    if workload_objections := _workload_objections(job, terms):
        yield from workload_objections
        return  # the general rules would repeat them, with remedies that do not help

    workload = policy_of(job)
    yield from algorithm_objections(job, terms)
    yield from _baseline_objections(job, terms)
    if is_script(job.trainer):
        yield from _script_objections(job, terms)
    else:
        yield from _trainer_objections(job, terms)
    yield from workload.size_objections(job)
    if terms.training is not None:
        yield from epoch_objections(job.epochs, terms.training, job)
        yield from step_objections(job.local_steps, terms.training, job)
    yield from workload.model_objections(job, terms)


def _workload_objections(job: ClientConfig, terms: SiteTerms) -> list[Objection]:
    """Ask the workload of the algorithm and that of the model, so that neither can carry the other past its rules."""
    policies = policies_of(job)
    objections = [objection for policy in policies for objection in policy.objections(job, terms)]
    if len(policies) > 1 and not objections:
        # No single workload could tell the site's people what such a job sends.
        problem = f"{job.site_algorithm.name} does not run with the model {job.model.name}"
        return [Objection(f"algorithms: {problem}; change one of them")]
    return objections


def implied_algorithms(trainers: Collection[str]) -> list[str]:
    """Return the algorithms that a site allows by listing the built-in models that need them."""
    listed = [traits for name, traits in MODEL_TRAITS.items() if BUILT_IN + name in trainers]
    return [traits.algorithm for traits in listed if traits.algorithm]


def algorithm_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Check a job's algorithm by its name and declared traits. Loading it later verifies the traits."""
    name = job.site_algorithm.name
    traits = job.traits
    is_built_in = name in TRAITS
    if is_built_in and not traits.has_site_code:  # a site does the same for FedAvg, Krum and the like
        name = PLAIN_UPDATES
    if name not in terms.algorithms and name not in implied_algorithms(terms.trainers):
        meaning = ", which stands for all strategies that take plain updates," if name == PLAIN_UPDATES else ""
        message = f"algorithms: {name!r}{meaning} is not allowed here; {terms.how_to_list('--algorithm')}"
        yield Objection(message, alternatives(name, terms.algorithms))
    if traits.reads_each_site and secure_aggregation(job.privacy):
        yield Objection(f"algorithms: {name} reads the answers of single sites, which secure aggregation hides")
    if traits.keeps_memory and terms.demands_secure_sums:
        risk = "by resetting that of one site, a server could isolate it in the difference of two sums"
        yield Objection(f"require.secureAggregation: {name} keeps memory at each site; {risk}; use another strategy")


def _baseline_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Check ``training.localBaseline``, with which a site also trains a model on its data alone."""
    if job.baseline is None:
        return
    if job.privacy and job.privacy.differential:
        yield Objection("report.localBaseline: a job with differential privacy cannot have it; remove one of them")
    declines_report = terms.training is not None and not terms.training.reports_baseline
    asks_for_report = not job.keeps_comparison  # in a private job, the figures of that model stay at the site
    if terms.has_policy_file and declines_report and asks_for_report:
        remedy = "write `report: {localBaseline: true}` in the site's policy, or remove spec.training.localBaseline"
        yield Objection(f"report.localBaseline: this site does not report on a model of its own; {remedy}")


def _trainer_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Demand that a custom trainer is listed, and under a policy file also a built-in model."""
    if job.trainer is not None:
        trainer = job.trainer
    elif terms.has_policy_file and _has_model(job):
        trainer = BUILT_IN + job.model.name
    else:
        return
    if trainer not in terms.trainers:
        message = f"trainers: {trainer!r} is not allowed here; {terms.how_to_list('--trainer')}"
        yield Objection(message, alternatives(trainer, terms.trainers))


def _script_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    """Demand that a script is listed with exactly the job's arguments, which could point it at any file."""
    command = trainer_entry(job) or ""
    if command not in map(listed_entry, terms.trainers):
        shown = command if len(command) <= _MAX_QUOTED else f"{command[:_MAX_QUOTED]}…"
        problem = f"{shown!r} is not allowed here, where a script counts with all its arguments"
        advice = f"{alternatives('', terms.trainers)}; you can also send the script from the manifest's folder"
        yield Objection(f"trainers: {problem}; {terms.how_to_list('--trainer')}", advice)
    if differential(job.privacy, PrivacyUnit.RECORD):
        yield Objection("trainers: a script cannot have differential privacy for records; use a TorchTrainer")


def _has_model(job: ClientConfig) -> bool:
    """Return false for an analysis without a model, which a site allows by listing its algorithm."""
    has_outcome = model_traits(job.model.name).outcome is not Outcome.NONE
    return job.traits.trains or job.traits.fits_regression or has_outcome


def alternatives(name: str, allowed: Sequence[str]) -> str:
    """Advise a coordinator whose job needs a name that a site does not list."""
    advice = f"the site allows only {shortened(allowed, 8)}" if allowed else "the site allows none"
    is_user_class = bool(module_of(name)) and not name.startswith(BUILT_IN)  # both forms have a colon
    if is_user_class:
        advice += "; you can also send the module from the manifest's folder"
    return advice


def epoch_objections(epochs: int | None, limits: TrainingLimits, job: ClientConfig | None) -> Iterator[Objection]:
    """Check the epochs of a round."""
    if epochs is not None and limits.epochs is not None:
        yield from _length_objections("epochs", epochs, limits.epochs, counts_twice=_counts_twice(job, limits))


def step_objections(steps: int | None, limits: TrainingLimits, job: ClientConfig | None) -> Iterator[Objection]:
    """Check ``training.localSteps``, which a site has to allow explicitly.

    An epoch uses all rows. One step may use a single row, and many steps would pass any limit on epochs.
    """
    if steps is None:
        return
    if limits.steps is None:
        problem = "the site's policy does not allow training.localSteps, with which an update may show a few rows"
        yield Objection(f"limits.stepsPerRound: {problem}; use epochs, or set this limit in the policy")
    else:
        yield from _length_objections("steps", steps, limits.steps, counts_twice=_counts_twice(job, limits))


def _length_objections(unit: str, count: int, limit: int, *, counts_twice: bool) -> Iterator[Objection]:
    rule = f"limits.{unit}PerRound"
    if count > limit:
        yield Objection(f"{rule}: {count} {unit} are more than {limit}")
    elif counts_twice and 2 * count > limit:
        problem = f"{count} {unit}, and as many for training.localBaseline, are more than {limit}"
        yield Objection(f"{rule}: {problem}; lower them, or set report.localBaseline in the policy")


def _counts_twice(job: ClientConfig | None, limits: TrainingLimits) -> bool:
    """Return whether a job doubles its training, by a local baseline to which the policy has not agreed.

    Only a private job can: it keeps the comparison at the site, and so needs no ``report.localBaseline``.
    """
    if job is None or limits.reports_baseline:
        return False
    return job.keeps_comparison and job.traits.trains


def code_objections(*, accepts_code: bool) -> Iterator[Objection]:
    """Check a job that brings its own code."""
    if not accepts_code:
        remedy = "use a built-in model, or ask the site to write `code: Ask` in its policy"
        message = f"code: the job brings code, which the site does not accept; {remedy}"
        yield Objection(message, "the site can also install and list your classes")
