"""Forecast the epsilon that a job with differential privacy would spend, when its manifest is checked.

The seed fixes which rounds select each client, so the accountant can be run in advance. With the unit Record, the
result also depends on a client's number of examples. Where those cannot be counted here, a few sizes are assumed.
The *unit* is what the noise protects: one example (Record), or all data of a client (Client).
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from typing_extensions import override

from fedjob._errors import DataError
from fedjob._manifest.reading import with_layout
from fedjob._observer import inform, warn
from fedjob._results.partition import count_examples
from fedjob_operator._api.resolve import clients_per_round, over_select, training_of
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.scheduling.selection import select
from fedjob_operator._core.state.clients import wanted_clients
from fedjob_operator._core.steps.budget import settings_of
from fedjob_protocol._privacy.accountant import noise_for, record_steps, rounded_up, spent, trainings_within
from fedjob_protocol._privacy.settings import Differential, PrivacyUnit

ASSUMED_EXAMPLES: Final = (100, 1000, 10_000, 100_000)
MAX_RANKS: Final = 10_000_000
"""Limit of clients times rounds for which the selection is computed; each takes a hash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outlook:
    """The spending of the client that spends most."""

    examples: int | None
    """The client's number of training examples; ``None`` for the unit Client."""
    trainings: int
    """The number of rounds that select the client."""
    epsilon: float
    """The epsilon after all rounds, if no budget ended the job."""
    rounds: int
    """Rounds after which the job ends with its settings."""
    needed_noise: float | None
    """Least ``noiseMultiplier`` with which all rounds fit; ``None`` if there is none."""


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Forecast:
    """The budget of a job, if no client drops out or has to train again."""

    unit: PrivacyUnit
    delta: float
    max_epsilon: float
    noise_multiplier: float
    rounds: int
    known: Outlook | None
    """The outlook over all clients, or with the unit Record over those whose examples can be counted here."""
    assumed: tuple[Outlook, ...] = ()
    """The outlooks for the other clients, by their assumed number of examples."""

    def lines(self) -> Iterator[str]:
        """Yield the forecast as text."""
        yield (
            f"differential privacy for {self.unit.lower()}s: noiseMultiplier {self.noise_multiplier:g}, "
            f"maxEpsilon {self.max_epsilon:g}, delta {self.delta:g}"
        )
        if known := self.known:
            who = "a client" if known.examples is None else f"a client with {known.examples} examples"
            yield (
                f"  {self.rounds} rounds spend epsilon {rounded_up(known.epsilon)} for {who} that trains in "
                f"{known.trainings} of these rounds"
            )
            needed = known.needed_noise
            yield f"  maxEpsilon needs noiseMultiplier {needed:g}" if needed else "  no noise is enough for maxEpsilon"
        if self.assumed:
            yield f"  for clients whose examples cannot be counted here, in {self.assumed[0].trainings} rounds:"
            yield "  examples   epsilon  rounds that fit  noiseMultiplier for all"
        for row in self.assumed:
            noise = f"{row.needed_noise:g}" if row.needed_noise else "none"
            yield f"  {row.examples:>8}  {rounded_up(row.epsilon):>8}  {row.rounds:>15}  {noise:>23}"

    @override
    def __repr__(self) -> str:
        return "\n".join(self.lines())


class _Client(NamedTuple):
    examples: int | None
    rounds: Sequence[int]
    """The rounds that select it, ascending."""
    batch_size: int
    epochs: int


def forecast(job: FederatedJob, home: Path) -> Forecast | None:
    """Return the forecast of a job whose relative paths start at ``home``; ``None`` if it spends no budget."""
    spec = job.spec
    settings = settings_of(job.spec)
    if settings is None or spec.rounds == 0:
        return None
    groups = wanted_clients(with_layout(job))
    clients = {}
    for index, rounds in _selections(spec, tuple(groups)).items():
        training = training_of(spec, groups[index])
        clients[index] = _Client(examples=None, rounds=rounds, batch_size=training.batch_size, epochs=training.epochs)
    known = list(clients.values())
    uncounted: set[_Client] = set()
    if settings.unit is PrivacyUnit.RECORD:
        examples = _examples(job, groups, home)
        known = [client._replace(examples=examples[index]) for index, client in clients.items() if index in examples]
        uncounted = {client for index, client in clients.items() if index not in examples}
    assumed = [[client._replace(examples=count) for client in uncounted] for count in ASSUMED_EXAMPLES]
    return Forecast(
        unit=settings.unit,
        delta=settings.delta,
        max_epsilon=settings.max_epsilon,
        noise_multiplier=settings.noise_multiplier,
        rounds=spec.rounds,
        known=_outlook(spec, settings, known) if known else None,
        assumed=tuple(_outlook(spec, settings, clients) for clients in assumed if clients),
    )


def tell(expected: Forecast) -> None:
    """Report a forecast, and warn if the budget ends the job early."""
    for line in expected.lines():
        inform(line)
    if expected.known and (rounds := expected.known.rounds) < expected.rounds:
        end = (
            f"ends the job after {rounds} of {expected.rounds} rounds" if rounds else "is too small for the first round"
        )
        remedy = f"raise noiseMultiplier to {noise:g}" if (noise := expected.known.needed_noise) else "raise maxEpsilon"
        warn(f"warning: the privacy budget {end}; for all rounds, {remedy}")


def _selections(spec: FederatedJobSpec, clients: tuple[int, ...]) -> Mapping[int, Sequence[int]]:
    """Return the rounds of each client that is ever selected; all rounds if there are too many to compute."""
    count = clients_per_round(spec) + over_select(spec)
    numbers = range(1, spec.rounds + 1)
    if count >= len(clients) or len(clients) * spec.rounds > MAX_RANKS:
        return dict.fromkeys(clients, numbers)
    selected = defaultdict(list)
    for number in numbers:
        for index in select(seed=spec.seed, round_number=number, resample=0, candidates=clients, count=count):
            selected[index].append(number)
    return {index: tuple(rounds) for index, rounds in selected.items()}


def _examples(job: FederatedJob, groups: Mapping[int, ClientGroup], home: Path) -> dict[int, int]:
    """Return the training examples of the clients whose data are here. An external client may have other data."""
    here = {index for index, group in groups.items() if group.external is None}
    if not here:
        return {}
    try:
        survey = count_examples(job, home)
    except DataError:  # the data may be on a cluster
        return {}
    return {share.index: share.examples for share in survey.clients if share.index in here}


def _outlook(spec: FederatedJobSpec, settings: Differential, clients: Iterable[_Client]) -> Outlook:
    """Run the accountant for each client. A training has ``steps`` noisy steps, on a fraction ``rate`` of its data."""
    noise = settings.noise_multiplier
    delta = settings.delta
    budget = settings.max_epsilon
    spendings = []
    last_round = spec.rounds
    needed = 0.0
    for examples, rounds, batch_size, epochs in dict.fromkeys(clients):
        # With the unit Client, the whole update counts, once in a round.
        rate, steps = (1.0, 1) if examples is None else record_steps(examples, batch_size, epochs)
        trainings = len(rounds)
        epsilon = spent(rate, noise, trainings * steps, delta)
        spendings.append((epsilon, trainings, examples))
        # The job ends once any client lacks the budget for another round, even if no later round selects it.
        spare_trainings = 1 if rounds[-1] < spec.rounds else 0
        reserved_steps = (trainings + spare_trainings) * steps
        if spent(rate, noise, reserved_steps, delta) > budget:
            allowed = trainings_within(rate, noise, steps, delta, budget)
            last_affordable_round = rounds[allowed - 1] if allowed else rounds[0] - 1
            last_round = min(last_round, last_affordable_round)
        # Search again only if the noise so far is too little for this client. Infinity means that none is enough.
        if not needed or (math.isfinite(needed) and spent(rate, needed, reserved_steps, delta) > budget):
            needed = noise_for(rate, reserved_steps, delta, budget)
    epsilon, trainings, examples = max(spendings, key=lambda spending: spending[:2])  # examples may be None
    least = needed if math.isfinite(needed) else None
    return Outlook(examples=examples, trainings=trainings, epsilon=epsilon, rounds=last_round, needed_noise=least)
