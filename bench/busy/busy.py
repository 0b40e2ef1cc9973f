"""Measure how busy sleeping trainers are in five situations, without and with the remedy.

The trainers sleep, so the figures show the engine's schedule, and nothing about GPUs or the accuracy of a model.
"""

import argparse
import os
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from bench.busy.few_gpus import standstill
from bench.busy.runs import Busy, group, measure, running
from bench.harness.machine import Others, require_linux

SPEEDS: Final = (1, 2, 4, 8)
RECOVERY_SECONDS: Final = 60.0
NAMING_SECONDS: Final = 120.0
LEGEND: Final = """All trainers sleep instead of training.
"busy" is the share of the pods' time in training by the trainers' own logs, from the first training to the last.
"status" is the job's own figure in status.utilization, with its largest cause of waiting."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """One row of the table."""

    situation: str
    without: str
    remedied: str
    target: str
    is_met: bool
    note: str
    """The setting, and the remedy."""


def gpus() -> Result:
    """Let two jobs block each other."""
    without, remedied = standstill(gives_way=False), standstill(gives_way=True)
    return Result(
        situation="two jobs want three of four GPUs, and one loses a pod",
        without=f"both stand still for {without:.0f} s",
        remedied=f"one trains again after {remedied:.0f} s",
        target=f"within {RECOVERY_SECONDS:.0f} s",
        is_met=remedied <= RECOVERY_SECONDS,
        note=(
            "No real cluster: the real operator on a simulated one, with a virtual clock. Pods start within 3 s. "
            "By default jobs give way. Without: the benchmark switches that rule off."
        ),
    )


def evaluator() -> Result:
    """Let an evaluator take half as long as the training."""

    def run(*modes: str) -> Busy:
        spec = {"rounds": 8, "clientGroups": [group("all", 4)], "evaluation": {"modes": modes}}
        return measure(spec, {"all": 2.0}, evaluator_seconds=1.0)

    note = (
        "4 clients, 8 rounds of 2 s. By default the next round trains meanwhile. Without: the clients evaluate too, "
        "in no time, which makes them wait for the evaluator."
    )
    situation = "an evaluator takes half as long as the training"
    return _busy_row(situation, run("Evaluator", "Clients"), run("Evaluator"), 0.9, note)


def speeds() -> Result:
    """Let four clients differ in speed."""

    def run(*, is_scaled: bool) -> Busy:
        own = {speed: {"training": {"localSteps": 10 * speed}} if is_scaled else {} for speed in SPEEDS}
        groups = [group(f"speed-{speed}", 1, **own[speed]) for speed in SPEEDS]
        spec = {"rounds": 5, "training": {"localSteps": 10}, "clientGroups": groups}
        return measure(spec, {f"speed-{speed}": 0.3 / speed for speed in SPEEDS})

    note = "5 rounds, the slowest client needs 3 s. With: clientGroups[].training.localSteps in proportion to speed."
    return _busy_row("clients differ in speed, 1 : 2 : 4 : 8", run(is_scaled=False), run(is_scaled=True), 0.9, note)


def workers() -> Result:
    """Select few of many simulated clients."""

    def run(**fields: bool) -> Busy:
        groups = [group("all", 1000, clientsPerPod=125, **fields)]
        return measure({"rounds": 8, "roundPolicy": {"clientsPerRound": 16}, "clientGroups": groups}, {"all": 1.0})

    note = "8 rounds, 1 s for each client. With: clientGroups[].stateless."
    return _busy_row("16 of 1,000 simulated clients on eight workers", run(), run(stateless=True), 0.85, note)


def _busy_row(situation: str, without: Busy, remedied: Busy, target: float, note: str) -> Result:
    return Result(
        situation=situation,
        without=without.text(),
        remedied=remedied.text(),
        target=f"{target:.0%} busy",
        is_met=remedied.logged >= target,
        note=note,
    )


def frozen() -> Result:
    """Freeze a party of a secure sum. Both jobs mostly wait, so they run side by side."""
    with ThreadPoolExecutor() as pool:
        (named, _), (left_out, committed) = pool.map(_freeze, ("Wait", "LeaveOut"))
    return Result(
        situation="a party freezes under secure aggregation",
        without=f"named after {named:.0f} s; the round waits",
        remedied=f"named after {left_out:.0f} s, committed after {committed:.0f} s",
        target=f"named within {NAMING_SECONDS:.0f} s, and left out",
        is_met=max(named, left_out) <= NAMING_SECONDS,
        note="4 parties, minReports 3, deadline 1 h, SIGSTOP in a training. With: roundPolicy.onSilence LeaveOut.",
    )


def _freeze(on_silence: str) -> tuple[float, float | None]:
    """Return the seconds until the status names the frozen party, and until the round is committed without it."""
    spec: dict[str, Any] = {
        "rounds": 3,
        "minClients": 3,
        "clientGroups": [group("all", 4)],
        "privacy": {"secureAggregation": {}},
        "strategy": {"weighting": "Examples"},
        "roundPolicy": {"minReports": 3, "onSilence": on_silence},
    }
    with running(spec, {"all": 3.0}) as run:
        victim = run.wait_for(
            lambda: next((each for each in run.trainings() if (each.client, each.round) == (3, 2)), None), "round 2"
        )
        process = os.pidfd_open(victim.pid)  # the job may replace the process, and its id may then be another's
        signal.pidfd_send_signal(process, signal.SIGSTOP)
        began = time.monotonic()
        try:
            run.wait_for(lambda: any(each.client == 3 for each in run.status().clients.silent or ()), "its name")
            named = time.monotonic() - began
            if on_silence == "Wait":
                return named, None
            run.wait_for(lambda: run.status().rounds.committed >= victim.round, "the commit")
            return named, time.monotonic() - began
        finally:
            with suppress(ProcessLookupError):
                signal.pidfd_send_signal(process, signal.SIGCONT)
            os.close(process)


ROWS: Final[dict[str, Callable[[], Result]]] = {
    "gpus": gpus,
    "evaluator": evaluator,
    "speeds": speeds,
    "workers": workers,
    "frozen": frozen,
}


def table(results: list[Result]) -> str:
    """Format the results as a table of Markdown, with a note for each row below it."""
    rows = [("situation", "without the remedy", "with it", "target"), ("---",) * 4]
    for each in results:
        verdict = "met" if each.is_met else "NOT MET"
        rows.append((each.situation, each.without, each.remedied, f"{each.target}: {verdict}"))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = [f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows]
    return "\n".join([*lines, "", *(f"{number}. {each.note}" for number, each in enumerate(results, 1))])


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=list(ROWS), help="measure only this row; may be repeated")
    options = parser.parse_args()
    require_linux()
    print(LEGEND, end="\n\n", flush=True)
    began, others = time.monotonic(), Others()
    print(table([ROWS[name]() for name in options.only or ROWS]))
    print(f"\n{time.monotonic() - began:.0f} s, others used {others.cores():.2f} cores")
