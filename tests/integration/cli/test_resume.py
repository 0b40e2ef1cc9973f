"""After any kill, the job resumes from the last committed round and produces the same model."""

import os
import random
import signal
import subprocess
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.integration.cli.test_run import assert_runs_as_printed
from tests.integration.steering import holding
from tests.support.runs import Folder, LiveRun, assert_gone, fedjob, live_run, manifest, write_manifest

CHAINS_PER_JOB = int(os.environ.get("FEDJOB_KILL_CHAINS", "2"))
"""Each has five kills."""
ROUNDS = 10
SECONDS_PER_ROUND = 0.1
"""Approximate. A kill happens up to this long after its trigger."""
PATIENT = {"backoffLimit": 1000}
"""Clients are replaced as often as the tests kill them."""
TRAINING = {"epochs": 40, "batchSize": 8, "learningRate": 0.05}
DATA = {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}}


def a_job(name: str, seed: int, clients: int, **fields: Any) -> dict[str, Any]:
    groups = [{"name": "clients", "replicas": clients, **PATIENT}]
    learning = {"model": {"name": "softmax"}, "data": DATA, "training": TRAINING}
    return manifest(name, rounds=ROUNDS, seed=seed, clientGroups=groups, **learning, **fields)


JOBS = {
    "three-of-six": a_job("three-of-six", 11, 6, roundPolicy={"clientsPerRound": 3}, evaluation={"modes": []}),
    "all-of-four": a_job("all-of-four", 12, 4, roundPolicy={"overSelect": 0}),
    "server-adam": a_job("server-adam", 13, 3, strategy={"name": "FedAdam"}, evaluation={"modes": []}),
}
"""Three jobs: one samples clients and does not evaluate, one needs all clients and evaluates, and one has a stateful
aggregator."""

ENDLESS = manifest(
    "endless",
    rounds=1_000_000,
    model={"name": "linear"},
    data={"name": "synthetic-linear"},
    clientGroups=[{"name": "clients", "replicas": 1}],
    evaluation={"modes": []},
)


@dataclass(frozen=True, slots=True)
class Kill:
    """The time and target of one kill."""

    event: str
    """Unit of `count`: ``write`` (of the status since this process started it) or ``commit`` (of a round)."""
    count: int
    delay: float
    """Seconds after the trigger."""
    target: str
    """``parent``, ``aggregator``, ``client`` or ``several``."""
    draw: int
    """Seed of the choice among several processes."""


def kills_of_chain(chain: int, job: str) -> deque[Kill]:
    """Draw five kills, two of them of the parent: spread over the rounds, and some while the programs start."""
    source = random.Random(f"{job}/{chain}")
    targets = ["parent", "parent", "aggregator", "client", "several"]
    source.shuffle(targets)
    commits = sorted(source.randrange(ROUNDS - 1) for _ in targets)
    kills: deque[Kill] = deque()
    for target, commit in zip(targets, commits, strict=True):
        starts = not kills or kills[-1].target == "parent"
        early = starts and source.random() < 0.5
        event, count = ("write", source.randrange(1, 9)) if early else ("commit", commit)
        kills.append(Kill(event, count, source.uniform(0, SECONDS_PER_ROUND), target, source.randrange(2**32)))
    return kills


CHAINS = [
    pytest.param(job, chain, marks=() if (job, chain) == ("server-adam", 0) else pytest.mark.slow)
    for chain in range(CHAINS_PER_JOB)
    for job in JOBS
]


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], list[str]]:
    """Digest of each round of a job when nothing is killed; each job is run when it is first asked for."""

    @cache
    def digests(name: str) -> list[str]:
        folder = tmp_path_factory.mktemp(name)
        done = fedjob("run", write_manifest(folder, JOBS[name]), "--dir", folder / "run", cwd=folder)
        assert done.returncode == 0, done.stdout + done.stderr
        return Folder(folder / "run").digests()

    return digests


def await_trigger(run: LiveRun, kill: Kill, writes_before: int) -> None:
    """Wait until a kill is due and a target exists."""
    folder = run.folder
    if kill.event == "write":
        # The last round is held, so the writes stop there.
        run.wait_until(
            lambda: folder.writes() >= writes_before + kill.count or folder.committed() >= ROUNDS - 1,
            f"status write {kill.count}",
        )
    else:
        run.wait_until(lambda: folder.committed() >= kill.count, f"the commit of round {kill.count}")
    if kill.target != "parent":
        run.wait_until(lambda: victims(run, kill), f"a process to kill: {kill.target}")
    with pytest.raises(subprocess.TimeoutExpired):  # else the job was over before the kill
        run.process.wait(kill.delay)


def victims(run: LiveRun, kill: Kill) -> list[psutil.Process]:
    """Return the programs that may be killed, by name."""
    return [one for name, one in sorted(run.programs().items()) if kill.target in ("several", name.partition("-")[0])]


def kill_victims(run: LiveRun, kill: Kill) -> list[psutil.Process]:
    """Kill, and return all children that the run had."""
    children, programs = run.children(), victims(run, kill)
    if kill.target == "parent":
        run.signal(signal.SIGKILL)
        run.process.wait()
        return children
    most = 3 if kill.target == "several" else 1
    for program in random.Random(kill.draw).sample(programs, k=min(len(programs), most)):
        with suppress(psutil.NoSuchProcess):  # the previous kill may have hit it too
            program.kill()
    return children


def disturb(run: LiveRun, kills: deque[Kill], writes_before: int) -> list[psutil.Process] | None:
    """Kill until the parent is among the killed; return its orphans, or nothing when no kill is left."""
    while kills:
        kill = kills.popleft()
        await_trigger(run, kill, writes_before)
        children = kill_victims(run, kill)
        if kill.target == "parent":
            return children
    return None


@pytest.mark.parametrize(("job", "chain"), CHAINS)
def test_a_killed_job_ends_in_the_model_of_an_undisturbed_one(
    job: str, chain: int, tmp_path: Path, undisturbed: Callable[[str], list[str]]
) -> None:
    file, folder = write_manifest(tmp_path, JOBS[job]), tmp_path / "run"
    kills = kills_of_chain(chain, job)
    orphans: list[psutil.Process] | None = []
    arguments: tuple[str, ...] = ()
    while orphans is not None:
        writes_before = Folder(folder).writes()
        with live_run(
            file, folder, *arguments, settings=holding(tmp_path, ROUNDS)
        ) as run:  # at once, while the orphans may still be there
            assert_gone(orphans)
            orphans = disturb(run, kills, writes_before)
            if orphans is None:
                (tmp_path / f"hold-{ROUNDS}").unlink()
                assert run.finish() == 0, run.output
        arguments = ("--resume",)
    assert [record.round for record in Folder(folder).rounds()] == list(range(ROUNDS + 1))
    assert Folder(folder).digests() == undisturbed(job)


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_job_leaves_no_process_and_resumes_with_the_printed_command(
    number: signal.Signals, tmp_path: Path, undisturbed: Callable[[str], list[str]]
) -> None:
    file, folder = write_manifest(tmp_path, JOBS["all-of-four"]), tmp_path / "run"
    with live_run(file, folder, settings=holding(tmp_path, ROUNDS)) as run:
        run.wait_until(lambda: run.folder.committed() >= 2, "two committed rounds")
        children = run.children()
        run.signal(number)
        assert run.finish() == 130
        assert_gone(children)
        (advice,) = [line for line in run.output.splitlines() if "resume with: " in line]
    shown = assert_runs_as_printed(advice.partition("resume with: ")[2], tmp_path)
    assert "note:" not in shown, "of fields that the manifest does not have"
    assert Folder(folder).digests() == undisturbed("all-of-four")


@pytest.mark.slow
def test_a_second_run_in_the_same_folder_is_refused_and_the_first_is_not_disturbed(tmp_path: Path) -> None:
    file, folder = write_manifest(tmp_path, ENDLESS), tmp_path / "run"
    with live_run(file, folder) as run:
        run.wait_until(lambda: run.folder.committed() >= 1, "a committed round")
        with live_run(file, folder) as anew, live_run(file, folder, "--resume") as resumed:
            assert (anew.finish(), resumed.finish()) == (2, 2)
        assert str(folder) in anew.output
        assert "--resume" in anew.output
        assert "in use by another" in resumed.output
        before = run.folder.committed()
        run.wait_until(lambda: run.folder.committed() > before, "another committed round")
