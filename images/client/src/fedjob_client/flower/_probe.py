"""Find out which strategy of fedjob, if any, makes the same models as a Flower app's custom strategy.

`Probe` chooses several rehearsals, with different metrics and with an outlier. If no candidate agrees, further
rehearsals find the cause for the error: a model that changes with the seed, for example, means that the strategy adds
noise.

Agreement is evidence, not proof: a strategy may react to values that no rehearsal has.

A strategy is *live* if it will run beside the job, as under ``fedjob run DIR``; with a manifest it does not run.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from flwr.app import ArrayRecord
from flwr.serverapp.strategy import Strategy

from fedjob_client.flower import _scratch as scratch
from fedjob_client.flower._rehearsal import Outcome, Rehearsal, Scenario
from fedjob_client.flower._synthetic import Kind, Model, is_counter
from fedjob_client.flower._takeover import Start

MAX_VALUES: Final = 1 << 26
"""The budget of numbers in all replies of a rehearsal. It limits clients and rounds, but not below `MIN_ROUNDS`."""
MAX_ARRAYS: Final = 30_000
"""The budget of arrays in all replies of a rehearsal; so many take a few seconds."""
MIN_ROUNDS: Final = 3
MAX_NAMES: Final = 16
"""At most so many names of metrics are learned from the strategy's `KeyError`s, each in a further rehearsal."""
KINDS: Final[tuple[Kind, ...]] = ("numbers", "flags", "texts", "lists")

FOR_NOISE: Final = (
    "use a plain strategy with spec.privacy.differential, or add the noise in the clients, with LocalDpMod or Opacus"
)
FOR_OUTLIERS: Final = "use FedMedian, FedTrimmedAvg, Krum or MultiKrum, or clipNorm in a manifest"
FOR_METRICS: Final = "let each client report its weight as its number of examples, and 0 to be left out"
FOR_RULES: Final = "use one of Flower's means, optimizers or robust strategies, or write a strategy for fedjob"
FOR_LOOPS: Final = "use fedjob run with the app's folder, which runs the strategy itself"


@dataclass(frozen=True, slots=True)
class Same:
    """A strategy of fedjob makes the same models."""

    strategy: Mapping[str, Any]
    weight_key: str


@dataclass(frozen=True, slots=True)
class Different:
    """The app does something that a job would not."""

    feature: str
    """Follows the name of the strategy in a sentence."""
    remedy: str
    metrics: tuple[str, ...] = ()
    """Metrics that the result depends on."""


@dataclass(frozen=True, slots=True)
class Unknown:
    """The strategy does not run with made-up replies."""

    reason: str


@dataclass(frozen=True, slots=True)
class Probe:
    """Compares the strategy of an app with candidates of fedjob, of which it prefers the first."""

    found: Start
    """The arguments with which the app has started its strategy."""
    parts: Sequence[Any]
    """The strategy, the server, and the objects that they hold."""
    candidates: Sequence[Mapping[str, Any]]

    def judge(
        self, clients: int, weight_key: str, *, is_live: bool, initial: Callable[[], ArrayRecord] | None = None
    ) -> Same | Different | Unknown:
        """Return the verdict. ``initial`` supplies the model's shapes if the app's server has no model."""
        try:
            model = _model(self.found.arrays)
            base = Scenario(model=model, clients=clients, rounds=0, weight_key=weight_key, is_live=is_live)
            verdict = self._judge(base)
            if not isinstance(verdict, Same) and not self.found.arrays and initial:
                base = replace(base, model=scratch.call(lambda: _model(initial())))
                verdict = self._judge(base)
            if isinstance(verdict, Different) and isinstance(self.found.strategy, Strategy):
                # The strategy may merely weight by another metric, so each one that it reads is tried as the weight.
                weighted = (
                    self._judge(replace(base, weight_key=name, names=(weight_key,))) for name in verdict.metrics
                )
                return next((other for other in weighted if isinstance(other, Same)), verdict)
        except scratch.ScratchError as error:
            return Unknown(str(error))
        return verdict

    def _judge(self, base: Scenario) -> Same | Different | Unknown:
        """Rehearse with the real shapes, and with small arrays if those allow more rounds or clients."""
        elements = max(1, sum(array.size for array in base.model.values()))
        real = self._sized(base, min(base.clients, max(MAX_VALUES // elements, 3)))
        # At most three entries along each axis.
        cut = {name: np.array(array[(slice(3),) * array.ndim]) for name, array in base.model.items()}
        small = self._sized(replace(base, model=cut), base.clients)
        sizes = [real] if (real.rounds, real.clients) == (small.rounds, small.clients) else [small, real]
        agreeing = set(range(len(self.candidates)))
        errors = []
        has_passed = False
        for size in sizes:
            if has_passed and size.clients < small.clients:
                break
            for scenario, outcome in self._variants(size):
                agreeing &= set(outcome.agreeing)
                if outcome.feature or not agreeing:
                    return self._explain(scenario, outcome)
                if outcome.error:
                    errors.append(outcome.error)
                elif scenario.has_outlier:
                    has_passed = True
                elif not base.is_live and (different := self._settings(scenario, outcome)):
                    return different
        return Same(self.candidates[min(agreeing)], base.weight_key) if has_passed else Unknown(errors[0])

    def _sized(self, base: Scenario, clients: int) -> Scenario:
        """Limit the rounds, and give the strategy as many clients as it waits for."""
        for part in self.parts:
            for name, value in vars(part).items():
                if name.startswith("min_") and name.endswith(("_nodes", "_clients")) and isinstance(value, int):
                    clients = max(clients, value)
        elements = max(1, sum(array.size for array in base.model.values()))
        affordable_replies = min(MAX_VALUES // elements, MAX_ARRAYS // (len(base.model) + 4))
        rounds = max(MIN_ROUNDS, affordable_replies // clients)
        return replace(base, clients=clients, rounds=min(self.found.rounds, rounds))

    def _variants(self, size: Scenario) -> list[tuple[Scenario, Outcome]]:
        """Rehearse with each type of metric that may matter, without and with an outlier."""
        variants = []
        for kind in KINDS:
            scenario, outcome = self._with_names(replace(size, kind=kind))
            variants.append((scenario, outcome))
            if outcome.feature or not outcome.agreeing:
                break
            if not outcome.error:
                variants.append(self._with_names(replace(scenario, has_outlier=True, rounds=MIN_ROUNDS)))
            has_succeeded = any(not earlier.error for _, earlier in variants)
            may_read_flags = kind == "numbers" and bool(outcome.asked)  # as flags, all these numbers would be true
            if has_succeeded and not may_read_flags:
                break
        return variants

    def _with_names(self, scenario: Scenario) -> tuple[Scenario, Outcome]:
        """Rehearse, and repeat that with each metric for which the strategy raises a `KeyError`.

        Synthetic replies invent any metric on demand, but a copy that the strategy makes has only the listed ones.
        """
        while True:
            outcome = self._rehearse(scenario)
            misses_new_name = bool(outcome.missing) and outcome.missing not in scenario.names
            if not misses_new_name or len(scenario.names) == MAX_NAMES:
                return scenario, outcome
            scenario = replace(scenario, names=(*scenario.names, outcome.missing))

    def _rehearse(self, scenario: Scenario) -> Outcome:
        return scratch.call(Rehearsal(self.found, self.parts, self.candidates, scenario).run, self.parts)

    def _settings(self, scenario: Scenario, outcome: Outcome) -> Different | None:
        """Find settings that a manifest cannot have, since they are read without running the loop."""
        read = self._rehearse(replace(scenario, only_configures=True, seed=0))
        again = self._rehearse(replace(scenario, only_configures=True, seed=1))
        keys = sorted(outcome.settings.keys() | read.settings.keys())
        # Settings that differ even between two readings, such as the time, are ignored.
        volatile = {
            name for number, name in keys if read.settings.get((number, name)) != again.settings.get((number, name))
        }
        for number, name in keys:
            if name not in volatile and outcome.settings.get((number, name)) != read.settings.get((number, name)):
                subject = f"the setting {name}" if name else "the number of clients"
                return Different(f"decides {subject} while it runs (round {number})", FOR_LOOPS)
        return None

    def _explain(self, scenario: Scenario, outcome: Outcome) -> Different:
        """Find out why the app's models differ, by varying one thing at a time: the seed, and then the metrics."""
        if outcome.feature:
            runs_live = not scenario.is_live and not self._rehearse(replace(scenario, is_live=True)).feature
            remedy = "leave the rounds to Flower's own loop, and do the rest before or after it"
            return Different(outcome.feature, FOR_LOOPS if runs_live else remedy)
        if scenario.has_outlier:
            return Different("clips or leaves out updates that are far from the others", FOR_OUTLIERS)
        if self._changes(outcome, replace(scenario, seed=1)):
            return Different("adds noise to the model, or aggregates by chance", FOR_NOISE)
        if outcome.asked:
            names = tuple(sorted(outcome.asked))
            if any(self._changes(outcome, replace(scenario, shift=1, kind=kind)) for kind in (scenario.kind, "flags")):
                return Different(f"selects or weights replies by their {', '.join(names)}", FOR_METRICS, names)
        feature = "aggregates by a rule of its own"
        compared_arrays = sum(not is_counter(array) for array in scenario.model.values())
        if 0 < len(outcome.arrays) < compared_arrays:
            feature = f"treats some arrays differently ({', '.join(outcome.arrays[:3])})"
        elif outcome.rounds > 1:
            feature = f"has a state or a schedule that changes the aggregation in round {outcome.rounds}"
        return Different(feature, FOR_RULES)

    def _changes(self, outcome: Outcome, scenario: Scenario) -> bool:
        """Return whether another scenario gives other models."""
        other = self._rehearse(scenario)
        return not other.error and other.digests != outcome.digests


def _model(record: ArrayRecord | None) -> Model:
    """Return the arrays of the app, or made-up ones."""
    if record and any(np.prod(array.shape) for array in record.values()):
        return {name: array.numpy() for name, array in record.items()}
    return {"0": np.ones((8, 5), np.float32), "1": np.zeros(8, np.float32)}
