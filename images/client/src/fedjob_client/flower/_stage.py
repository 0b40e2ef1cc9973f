"""Run each start of a Flower strategy as one job, or return the result that an earlier run stored.

An app may start several strategies in turn. In the process of the `ServerApp`, `Stages.run` takes the place of
``Strategy.start``: it builds the job's spec, and runs the app's loop against that job. Where no replay is needed, the
result replaces the journal.

A `Translation` is fedjob's strategy that aggregates like the app's; ``is_custom`` means that the app has a custom one.
"""

import math
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from flwr.serverapp.strategy import Result

from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import TrainerError
from fedjob_client.flower._archive import load, save
from fedjob_client.flower._arrays import model_of
from fedjob_client.flower._files import StageFiles
from fedjob_client.flower._hooks import Hooks, train_metric_function
from fedjob_client.flower._nodes import Nodes, check_minimums, is_flowers
from fedjob_client.flower._project import Project
from fedjob_client.flower._rounds import Rounds
from fedjob_client.flower._strategies import Translation, translate
from fedjob_client.flower._takeover import Loop, Start

NO_DEADLINE: Final = 365 * 24 * 3600
MAX_KEPT_JOURNAL: Final = 256 << 20
"""A journal of up to so many bytes is kept after the app has ended, for a further resume."""


@dataclass(kw_only=True)
class Stages:
    """The stages of one run of a `ServerApp`."""

    project: Project
    nodes: Nodes
    ask: Callable[..., Any]
    """Sends a request to `fedjob run`, and returns the answer."""
    folder: Path
    seed: int
    rounds: int | None
    """Rounds of each stage, instead of the app's."""
    substitute: bool
    """``--replace-aggregation``: use the nearest strategy of fedjob in place of a custom one."""
    _strategies: list[Any] = field(default_factory=list)

    def run(self, found: Start, loop: Loop) -> Any:
        """Return the result of a start of a strategy."""
        found = replace(found, rounds=self.rounds or found.rounds)
        translation = self._translated(found)
        self._strategies.append(found.strategy)
        number = len(self._strategies)
        files = StageFiles(self.folder, number)
        spec = self._spec(found, translation, number)

        @cache
        def begin() -> None:
            """Ask for the stage's job, and store its initial model. Only the first call does anything."""
            self.ask(
                "stage",
                spec=spec,
                warnings=translation.warnings,
                needs_all=not getattr(found.strategy, "accept_failures", True),
            )
            if not files.initial.exists() and not files.result.exists():
                save(files.initial, {"arrays": found.arrays})

        # Later code may read what the app's own code has collected in the rounds, such as the best model.
        needs_replay = translation.is_custom or _has_callbacks(found)
        if needs_replay and files.result.exists():
            self.nodes.refuse(
                f"the app has ended, and the rounds of stage {number} were too large to keep for its own functions; "
                "get the model with fedjob model pull, or start a new run"
            )
        if found.arrays is not None and files.initial.exists():  # a resumed app may create another initial model
            found = replace(found, arrays=load(files.initial, "arrays"))
        is_resumed = files.path.exists()
        if is_resumed:  # a new job begins only at its first message, so that a refused app leaves no run
            begin()
        if files.result.exists():
            fields, failures = load(files.result, "result")
            result = Result(**fields) if fields else None
        else:
            keeps_models = bool(found.evaluate_fn) or translation.is_custom
            rounds = Rounds(self.ask, begin, files, self.nodes, spec, keeps_models=keeps_models)
            result = self._train(found, loop, rounds, spec["seed"], is_custom=translation.is_custom)
            failures = rounds.failures
        has_begun = files.path.exists()
        if has_begun:
            self.ask("finish", failures=failures)
            _store(files, result, failures)
            if not needs_replay:
                _replace_journal_by_result(files)
        seed_everything(self.seed + number)  # later code draws the same numbers, whether the rounds ran or not
        return result

    def close(self) -> None:
        """Replace large journals by results, once the app has ended."""
        for number in range(1, len(self._strategies) + 1):
            files = StageFiles(self.folder, number)
            if sum(file.stat().st_size for file in files.journal.glob("*")) > MAX_KEPT_JOURNAL:
                _replace_journal_by_result(files)

    def _translated(self, started: Start) -> Translation:
        check_minimums(started.strategy, self.nodes)
        try:
            translation = translate(started, self.nodes.count, substitute=self.substitute, live=True)
            is_empty = started.arrays is not None and not model_of(started.arrays)
        except TrainerError as error:
            self.nodes.refuse(str(error))
        if is_empty:
            self.nodes.refuse("the strategy starts without arrays; give it an initial model like the clients' replies")
        name = translation.strategy["name"]
        is_reused = any(started.strategy is other for other in self._strategies)
        if translation.has_state and is_reused:
            self.nodes.refuse(
                f"the momentum of {name} does not last into a further stage; create a new strategy for it"
            )
        return translation

    def _spec(self, started: Start, translation: Translation, number: int) -> dict[str, Any]:
        function = train_metric_function(started.strategy)
        count = self.nodes.count
        # Updates are kept for the app only if it reads them. Krum does, to combine the metrics of those it selects.
        # A metric function gets whole replies, except in Flower's older API, which has a server.
        has_custom_metrics = started.server is None and function is not None and not is_flowers(function)
        reads = translation.is_custom or "Krum" in translation.strategy["name"] or has_custom_metrics
        deadline = math.ceil(min(started.timeout or NO_DEADLINE, NO_DEADLINE))
        return self.project.spec_of(started, translation, count, stage=number, nodes=count, readsUpdates=reads) | {
            "seed": self.seed + number - 1,
            "roundPolicy": {"deadlineSeconds": deadline, "onQuorumLoss": "Fail"},
            "evaluation": {"modes": ["Clients"], "deadlineSeconds": deadline},
        }

    def _train(self, started: Start, loop: Loop, rounds: Rounds, seed: int, *, is_custom: bool) -> Any:
        substitute = self.substitute and is_custom
        hooks = Hooks(started.strategy, rounds, seed=seed, is_custom=is_custom, substitute=substitute)
        hooks.on_initial = lambda metrics: self.ask("initial", metrics=metrics)
        if started.evaluate_fn:
            started = replace(started, evaluate_fn=partial(hooks.evaluate, started.evaluate_fn))
        self.nodes.deliver = rounds.deliver
        try:
            with hooks.installed():
                result = loop(started, substitute)
        finally:
            self.nodes.deliver = None
        if self.nodes.refusal:
            raise self.nodes.refusal
        rounds.close()
        return result


def _has_callbacks(started: Start) -> bool:
    values = (started.evaluate_fn, *vars(started.strategy).values())
    return any(callable(value) and not is_flowers(value) for value in values)


def _store(files: StageFiles, result: Any, failures: list[str]) -> None:
    """Add a result to the journal. Anything but Flower's plain `Result` is left out, and a resume replays its stage."""
    is_plain = type(result) is Result and vars(result).keys() == vars(Result()).keys()
    if not files.result.exists() and (result is None or is_plain):
        fields = vars(result) if is_plain else None
        with suppress(TypeError):  # it holds a value that cannot be stored
            save(files.journal / files.result.name, {"result": (fields, failures)})


def _replace_journal_by_result(files: StageFiles) -> None:
    with suppress(FileNotFoundError):
        (files.journal / files.result.name).replace(files.result)
    if files.result.exists():
        shutil.rmtree(files.journal, ignore_errors=True)
