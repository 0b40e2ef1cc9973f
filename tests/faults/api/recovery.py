"""Measures recovery time on a real API server after a kill, like `tests.faults.recovery`.

Each job has three clients, an evaluator and many rounds, and each kill has a seeded time. The operator starts normally,
including imports. Pod programs are forked from a preloaded process, so their times exclude container and Python
startup.

    python -m tests.faults.api.recovery [--times 20] [--json FILE]
"""

import os
import random
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

from fedjob_protocol.aggregator_api import ROUND_LOG_NAME
from tests.faults.api.gather import volume_of
from tests.faults.api.run import ALL, Run
from tests.faults.api.stage import Stage
from tests.faults.recovery import Endless, Goals, measure_and_report
from tests.support.cluster.apiserver import ASSETS_VARIABLE
from tests.support.forks.starts import Launcher, forking

WHERE: Final = "on an API server, "
OPERATOR: Final = f"{WHERE}operator killed, from its start to its first write or call"
AGAIN: Final = f"{WHERE}operator killed, from its start to the next committed round"
AGGREGATOR: Final = f"{WHERE}aggregator killed, from the kill to the next committed round"
CLIENT: Final = f"{WHERE}client killed, from the kill to the next committed round"
GOALS: Final[Goals] = {OPERATOR: 5.0, AGAIN: None, AGGREGATOR: 15.0, CLIENT: 60.0}
"""The target for a client is the round deadline."""


class Measured(Endless):
    """A long-running job in which each program is killed only once, so that it restarts without backoff.

    Args:
        run: Its run.
        moments: Random generator for kill times.
    """

    def __init__(self, run: Run, moments: random.Random) -> None:
        self._run = run
        run.start_operator()
        run.submit(rounds=100_000)
        run.until_committed(1)
        super().__init__(volume_of(run) / ROUND_LOG_NAME, moments)

    @property
    def namespace(self) -> str:
        """The job's namespace."""
        return self._run.namespace

    def operator(self) -> tuple[float, float]:
        """Kill and restart the operator. Return the seconds to its first request and to the next round."""
        rounds = self.moment()
        with forking(None):
            self._run.restart_operator()
        began, _ = self._run.restarts[-1]
        again = self._until_more(rounds, began)
        first = self._run.seconds_to_act()
        assert first is not None, "a round was committed without the operator"
        return first, again

    def pod(self, name: str) -> float:
        """Kill a pod's program and return the seconds to the next round."""
        rounds = self.moment()
        began = time.monotonic()
        self._run.kill_pod(name)
        return self._until_more(rounds, began)

    def _until_more(self, rounds: int, began: float) -> float:
        # A commit in progress may still complete, so only the next round proves recovery.
        return self.until(began, lambda: self.rounds() > rounds + 1)


def measure(times: int, seed: int) -> dict[str, list[float]]:
    """Return the times in seconds, by measurement."""
    moments = random.Random(seed)
    found: dict[str, list[float]] = {name: [] for name in GOALS}
    with tempfile.TemporaryDirectory(prefix="fedjob-recovery-") as folder, ExitStack() as whole:
        whole.enter_context(forking(whole.enter_context(closing(Launcher()))))
        stage = whole.enter_context(Stage.open(Path(folder), Path(os.environ[ASSETS_VARIABLE])))
        for number in range(times):
            with ExitStack() as stack:
                measured = Measured(Run(stage, ALL, "api-proxy", stack), moments)
                first, again = measured.operator()
                values = (first, again, measured.pod("j-aggregator-0-0"), measured.pod(f"j-client-{number % 3}-0"))
                for name, seconds in zip(GOALS, values, strict=True):
                    found[name].append(seconds)
                stage.cluster.clear(measured.namespace)
    return found


if __name__ == "__main__":
    sys.exit(measure_and_report("Measure how soon a job on an API server goes on after a kill.", measure, GOALS))
