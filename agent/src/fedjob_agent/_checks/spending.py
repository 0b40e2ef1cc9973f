"""Tell what a job with differential privacy for records would spend at a site, for ``fedjob-client check``.

There are two budgets: the job's ``maxEpsilon``, and the site's for all jobs on a data set, whose training steps it
records in a ledger. The ledger is only read here.
"""

from bisect import bisect_right
from collections.abc import Iterator
from pathlib import Path

from fedjob_agent._policy.manifest import Plan
from fedjob_client._differential.budget import site_epsilon
from fedjob_client._differential.errors import BudgetSpentError
from fedjob_client._differential.ledger import Step, data_ledger
from fedjob_client._policy.records import RecordDemand
from fedjob_protocol._privacy import accountant
from fedjob_protocol._privacy.settings import Differential


def spending(
    plan: Plan, settings: Differential, examples: int, site: tuple[RecordDemand, Path] | None
) -> Iterator[str]:
    """Yield the epsilons if the client takes part in every round. ``site`` is its rule and its state directory.

    Raises:
        ClientError: The first round would exceed a budget, or the site's ledger cannot be used.
    """
    training = plan.training
    noise = settings.noise_multiplier
    max_epsilon = settings.max_epsilon
    sampling_rate, steps_per_round = accountant.record_steps(examples, training.batch_size, training.epochs)
    affordable_rounds = accountant.trainings_within(sampling_rate, noise, steps_per_round, settings.delta, max_epsilon)
    rounds = min(plan.rounds, affordable_rounds)
    if not rounds:
        problem = f"one round would exceed {max_epsilon:g}"
        raise BudgetSpentError(f"privacy.differential.maxEpsilon: {problem}; use more noise")
    epsilon = accountant.spent(sampling_rate, noise, rounds * steps_per_round, settings.delta)
    yield f"would spend: epsilon {epsilon:.4g} at delta {settings.delta:g} in {rounds} of {plan.rounds} rounds"
    if site is None:
        yield "  the site sets no limit across jobs; for one, add require.recordPrivacy to its policy"
        return
    demand, state = site
    ledger = data_ledger(state, demand.data)
    rule = demand.rule

    def epsilon_after(num_rounds: int) -> float:
        return site_epsilon(ledger, rule.delta, {Step(sampling_rate, noise): num_rounds * steps_per_round})

    with ledger.locked():
        allowed_rounds = bisect_right(range(1, rounds + 1), rule.epsilon, key=epsilon_after)
    budget = f"epsilon {epsilon_after(0):.4g} of {rule.epsilon:g} is spent"
    if not allowed_rounds:
        problem = f"one round would bring it to {epsilon_after(1):.4g}"
        raise BudgetSpentError(f"require.recordPrivacy: {budget}, and {problem}")
    end = f"the budget ends the job after {allowed_rounds} rounds" if allowed_rounds < rounds else "after the job"
    yield f"  of the site's budget for {demand.data}, {budget}; {end}: {epsilon_after(allowed_rounds):.4g}"
