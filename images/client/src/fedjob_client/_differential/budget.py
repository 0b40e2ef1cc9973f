"""Charge each training to the job's budget, and to the site's budget for the data set.

With differential privacy for records, each noisy step costs privacy, and a budget is the largest permitted epsilon.
Costs add up as Rényi divergences of some order, and the total is converted to epsilon. A training is written to the
ledger before it uses an example, so a crash cannot make it free. A `Step` is a sampling rate with a noise multiplier,
and mappings count the steps of each such kind.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from fedjob_client._differential.errors import BudgetSpentError, LedgerError
from fedjob_client._differential.ledger import Charge, Ledger, Step, data_ledger, job_ledger
from fedjob_client._policy.outgoing import Proof
from fedjob_client._policy.records import record_demand
from fedjob_protocol._privacy import accountant
from fedjob_protocol._privacy.settings import Differential, Spending
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.config import ClientConfig


def job_epsilon(steps: Mapping[Step, int], delta: float) -> float:
    """Return the epsilon of some steps at the best order. That is valid since a job's steps are fixed in advance."""
    if len(steps) == 1:  # the usual case, and faster
        ((step, count),) = steps.items()
        return accountant.spent(step.sampling_rate, step.noise_multiplier, count, delta)
    return accountant.epsilon([_total_divergence(steps, order) for order in accountant.ORDERS], delta)


def site_epsilon(ledger: Ledger, delta: float, more: Mapping[Step, int] | None = None) -> float:
    """Return the epsilon of all jobs in a data set's ledger, with some further steps.

    Servers choose a job after they have seen the earlier ones, so the order has to be fixed in advance: Feldman and
    Zrnic, "Individual Privacy Accounting via a Rényi Filter", arXiv 2008.11193.
    """
    order = ledger.heading.order
    if order is None:
        raise LedgerError(f"privacy: {ledger.file.name} is the ledger of a job, not of a data set; restore that")
    all_steps = sum(ledger.by_job.values(), start=Counter(more))
    return accountant.epsilon_at(order, _total_divergence(all_steps, order), delta)


def best_order(epsilon: float, delta: float) -> int | None:
    """Return the order at which a budget allows most Gaussian noise steps; ``None`` if no order allows any."""
    # Epsilon is the total divergence plus an offset that depends on the order, so the steps may spend
    # epsilon - offset. The offset is epsilon_at(1) - 1, since epsilon_at treats a total of 0 specially. A step costs
    # about in proportion to the order, so `room` is proportional to the number of steps that fit.
    room = {order: (epsilon + 1 - accountant.epsilon_at(order, 1.0, delta)) / order for order in accountant.ORDERS}
    order = max(room, key=room.__getitem__)
    return order if room[order] > 0 else None


def _total_divergence(steps: Mapping[Step, int], order: int) -> float:
    position = order - accountant.ORDERS[0]
    return math.fsum(count * accountant.rdp(*step)[position] for step, count in steps.items())


@dataclass(frozen=True, slots=True, kw_only=True)
class Receipt:
    """The budgets after a charge."""

    spending: Spending
    """The job's epsilon, which the server is told."""
    proof: Proof
    """The entry for the site's audit log. It has the site's epsilon, which would tell the server of other jobs."""


class Budget:
    """The budgets of one client in a job.

    Raises:
        LedgerError: The client has no state directory.
    """

    def __init__(self, config: ClientConfig, settings: Differential, state: Path | None) -> None:
        if state is None:
            raise LedgerError("privacy: the client has no state directory for its ledger; start it with --state-dir")
        self._config = config
        self._settings = settings
        self._job_ledger = job_ledger(state, config.job_uid)
        demand = record_demand(config)  # the site's `require.recordPrivacy` for this data set, if it has one
        self._site = (data_ledger(state, demand.data), demand.rule) if demand else None
        """The data set's ledger, and the rule with its budget."""

    def open(self, *, may_create: bool) -> None:
        """Check the ledgers. Only the job's may be created here.

        Raises:
            LedgerError: One of them cannot be used.
        """
        if may_create:
            self._job_ledger.create()
        with self._locked():
            pass  # locking reads and verifies them

    def charge(self, round_number: int, sampling_rate: float, steps: int) -> Receipt:
        """Write a training to the ledgers, before it starts.

        Raises:
            BudgetSpentError: It would exceed a budget. Nothing is charged.
            LedgerError: A ledger cannot be used.
        """
        step = Step(sampling_rate, self._settings.noise_multiplier)
        new_steps = Counter({step: steps} if steps else {})
        with self._locked():
            if new_steps:
                if problem := self._excess(new_steps):
                    raise BudgetSpentError(problem)
                charge = Charge(
                    at=utc_now(),
                    job=self._config.job_uid,
                    client=self._config.index,
                    round=round_number,
                    sampling_rate=step.sampling_rate,
                    noise_multiplier=step.noise_multiplier,
                    steps=steps,
                )
                if self._site:  # first, so that a crash between the two never makes it miss a training
                    site_ledger, _ = self._site
                    site_ledger.append(charge)
                self._job_ledger.append(charge)
            epsilon = job_epsilon(self._job_ledger.by_client[self._config.index], self._settings.delta)
            proof: Proof = {"unit": self._settings.unit.value, "epsilon": epsilon, "delta": self._settings.delta}
            if self._site:
                ledger, rule = self._site
                proof |= {"site_epsilon": site_epsilon(ledger, rule.delta), "site_delta": rule.delta}
            # The budget is exhausted if one more such training would exceed it.
            is_exhausted = bool(new_steps) and self._excess(new_steps) is not None
        return Receipt(spending=Spending(epsilon=epsilon, is_exhausted=is_exhausted), proof=proof)

    @contextmanager
    def _locked(self) -> Iterator[None]:
        with self._site[0].locked() if self._site else nullcontext(), self._job_ledger.locked():
            yield

    def _excess(self, new_steps: Counter[Step]) -> str | None:
        """Return the reason to refuse some further steps if they would exceed a budget."""
        most = self._settings.max_epsilon
        epsilon = job_epsilon(self._job_ledger.by_client[self._config.index] + new_steps, self._settings.delta)
        if epsilon > most:
            return (
                f"privacy.differential.maxEpsilon: this training would bring epsilon to {epsilon:.4g}, above {most:g}; "
                "a new job needs more noise or fewer epochs"
            )
        if self._site:
            ledger, rule = self._site
            if site_epsilon(ledger, rule.delta, new_steps) > rule.epsilon:
                return (
                    f"require.recordPrivacy: this training would exceed the site's budget for {ledger.heading.name}; "
                    "use more noise, or ask the site"
                )
        return None
