"""Tell what a job with differential privacy for records would spend at a site, without charging it."""

from bisect import bisect_right
from collections.abc import Iterator
from pathlib import Path

from pydantic import Field, ValidationError

from fedjob_client._datasets.parameters import first_error
from fedjob_client._differential.budget import site_epsilon
from fedjob_client._differential.errors import BudgetSpentError
from fedjob_client._differential.ledger import Step, data_ledger
from fedjob_client._policy.records import RecordDemand
from fedjob_client.errors import SettingsError
from fedjob_protocol._privacy import accountant
from fedjob_protocol._privacy.settings import Differential
from fedjob_protocol._storage.yaml_files import read_manifest
from fedjob_protocol.training import TrainingSettings
from fedjob_protocol.wire import Answer


class _Training(TrainingSettings, extra="ignore"):
    pass


class Plan(Answer):
    """The fields of a manifest that decide on its steps."""

    rounds: int = Field(ge=1, le=accountant.MAX_TRAININGS)
    training: _Training | None = None


class _Manifest(Answer):
    spec: Plan


def read_plan(manifest: Path) -> Plan:
    """Read a manifest; raise `SettingsError` if its rounds or training are invalid."""
    try:
        return _Manifest.model_validate(read_manifest(manifest)).spec
    except ValidationError as error:
        raise SettingsError(f"{manifest} is not a valid manifest: {first_error(error.errors())}") from None


def spending(
    plan: Plan, settings: Differential, examples: int, site: tuple[RecordDemand, Path] | None
) -> Iterator[str]:
    """Yield the epsilons if the client takes part in every round. ``site`` is its rule and its state directory.

    Raises:
        ClientError: The first round would exceed a budget, or the site's ledger cannot be used.
    """
    training = plan.training or _Training()
    noise = settings.noise_multiplier
    most = settings.max_epsilon
    rate, steps = accountant.record_steps(examples, training.batch_size, training.epochs)
    rounds = min(plan.rounds, accountant.trainings_within(rate, noise, steps, settings.delta, most))
    if not rounds:
        raise BudgetSpentError(f"privacy.differential.maxEpsilon: one round would exceed {most:g}; use more noise")
    epsilon = accountant.spent(rate, noise, rounds * steps, settings.delta)
    yield f"would spend: epsilon {epsilon:.4g} at delta {settings.delta:g} in {rounds} of {plan.rounds} rounds"
    if site is None:
        yield "  the site sets no limit across jobs; for one, add require.recordPrivacy to its policy"
        return
    demand, state = site
    ledger = data_ledger(state, demand.data)
    rule = demand.rule

    def after(count: int) -> float:
        return site_epsilon(ledger, rule.delta, {Step(rate, noise): count * steps})

    with ledger.locked():
        allowed = bisect_right(range(1, rounds + 1), rule.epsilon, key=after)
    budget = f"epsilon {after(0):.4g} of {rule.epsilon:g} is spent"
    if not allowed:
        raise BudgetSpentError(f"require.recordPrivacy: {budget}, and one round would bring it to {after(1):.4g}")
    end = f"the budget ends the job after {allowed} rounds" if allowed < rounds else "after the job"
    yield f"  of the site's budget for {demand.data}, {budget}; {end}: {after(allowed):.4g}"
