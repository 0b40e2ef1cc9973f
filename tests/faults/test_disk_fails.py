"""The disk is temporarily full or read-only, or its contents are damaged, missing, or from another job."""

import os
import shutil
import subprocess
import sys

import psutil
import pytest

from tests.support.cluster.jobs import hold, release
from tests.support.faults.local import ALL_OF_THREE, LARGE_UPDATES, THREE_OF_SIX
from tests.support.faults.points import Fault

ERRORS = ("ENOSPC", "EROFS", "EIO")
"""Full, read-only, broken."""
REFUSED = {"checkpoint write": 20, "fsync": 28, "rename": 12, "log write": 4}
"""Disk operations that fail in the aggregator, and their counts in an undisturbed run."""
REFUSALS = 3
"""Number of consecutive failing calls."""
SMALL_DISK, ENOUGH = "300k", "16m"
"""Less than one model of the large job, and more than it needs."""


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("program", "point", "nth", "error"),
    [
        *(
            ("aggregator", point, nth, ERRORS[nth % len(ERRORS)])
            for point, count in REFUSED.items()
            for nth in range(1, count + 1)
        ),
        *(("fedjob", "status fsync", nth, error) for nth in (3, 4, 7, 8, 11, 15) for error in ERRORS),
    ],
)
def test_a_disk_that_fails_temporarily_delays_the_job_and_loses_nothing(disturbed, program, point, nth, error):
    fault = Fault(program=program, point=point, nth=nth, action=error, calls=REFUSALS, times=REFUSALS)
    assert disturbed("disk refuses", ALL_OF_THREE, fault).happened


def mounted(folder, size):
    """Mount a small file system. The result is ``False`` if this user may not mount."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return False
    folder.mkdir(parents=True)
    command = ["mount", "-t", "tmpfs", "-o", f"size={size}", "none", str(folder)]
    return subprocess.run(command, check=False, capture_output=True).returncode == 0


@pytest.fixture
def small_disk(tmp_path):
    """The folder of the job's aggregator, on a disk that is too small for it."""
    folder = tmp_path / "run" / "aggregator"
    if not mounted(folder, SMALL_DISK):
        pytest.skip("only root can mount a small disk, and not in every container")
    yield folder
    subprocess.run(["umount", "--lazy", str(folder)], check=True)


def test_a_full_disk_is_reported_and_the_job_continues_once_there_is_space(disturbed, small_disk):
    def make_room(live):
        live.until(lambda: live.folder.document() and live.folder.status().reason == "CheckpointFailed", "the reason")
        assert "No space left" in live.folder.status().message
        subprocess.run(["mount", "-o", f"remount,size={ENOUGH}", str(small_disk)], check=True)

    disturbed("disk refuses", LARGE_UPDATES, meanwhile=make_room)


# Damaged disk contents

LOG = "aggregator/rounds.jsonl"


def checkpoint(number):
    """Return the file of a model, in the folder of a run."""
    return f"aggregator/checkpoints/round-{number:06}.safetensors"


def torn(file):
    content = file.read_bytes()
    file.write_bytes(content[: len(content) // 2])


def flipped(file):
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)


def emptied(file):
    file.write_bytes(b"")


def missing(file):
    file.unlink()


def without_its_end(file):
    file.write_bytes(file.read_bytes()[:-10])


DAMAGE = {damage.__name__: damage for damage in (torn, flipped, emptied, missing)}
NEEDED = [(name, damage) for name in (checkpoint(2), "aggregator/manifest.json") for damage in DAMAGE]
NEEDED += [(LOG, damage) for damage in ("torn", "emptied", "missing")]


def hold_round_three(live):
    """Kill `fedjob run` once the model of round 2 is committed and no client has finished the third round."""
    hold(live.root, 3)
    live.until(lambda: live.folder.committed() >= 2, "the commit of round 2")
    live.kill()


class Change:
    """Modifies a run's folder after its programs have exited, and unblocks the third round.

    Args:
        change: Called with the folder.
    """

    def __init__(self, change):
        self._change = change
        self.rounds = ()
        """The round log before the change."""

    def __call__(self, live):
        live.until_gone()
        self.rounds = tuple(live.folder.rounds())
        self._change(live.folder.path)
        release(live.root, 3)

    def behind_the_aggregator(self, live):
        """Make the change while the job runs, and kill the aggregator: `--resume` would refuse the folder."""
        hold(live.root, 3)
        live.until(lambda: live.folder.committed() >= 2, "the commit of round 2")
        (aggregator,) = live.living("aggregator")
        aggregator.suspend()
        live.until(lambda: aggregator.status() == psutil.STATUS_STOPPED, "the pause of the aggregator")
        self.rounds = tuple(live.folder.rounds())
        self._change(live.folder.path)
        aggregator.kill()


def contents(folder):
    """Return all files in a folder except the lock."""
    files = sorted(path for path in folder.rglob("*") if path.is_file() and path.name != ".lock")
    return {path.relative_to(folder): path.read_bytes() for path in files}


@pytest.mark.parametrize(("name", "damage"), NEEDED)
def test_damaged_committed_data_fails_the_job_without_repeating_work(disturbed, name, damage):
    change = Change(lambda folder: DAMAGE[damage](folder / name))
    # The loss is reported, not silent, so the oracles check the log from before the damage.
    how = {"log": lambda: change.rounds, "meanwhile": change.behind_the_aggregator}
    outcome = disturbed("disk loses what is committed", ALL_OF_THREE, **how)
    assert name.rpartition("/")[2] in outcome.evidence.status.message


@pytest.mark.parametrize(
    ("name", "damage"), [*((checkpoint(1), damage) for damage in DAMAGE.values()), (LOG, without_its_end)]
)
def test_the_model_before_the_newest_and_the_end_of_the_round_log_are_not_needed(disturbed, name, damage):
    between = Change(lambda folder: damage(folder / name))
    disturbed("disk loses what is not needed", THREE_OF_SIX, meanwhile=hold_round_three, between=between)


def test_the_folder_of_another_job_is_refused_and_left_as_it_is(disturbed, undisturbed, tmp_path):
    other = undisturbed(THREE_OF_SIX).root / "run" / "aggregator"

    def exchange(folder):
        shutil.rmtree(folder / "aggregator")
        shutil.copytree(other, folder / "aggregator")

    change = Change(exchange)
    how = {"log": lambda: change.rounds, "meanwhile": change.behind_the_aggregator}
    disturbed("disk of another job", ALL_OF_THREE, **how)
    assert contents(tmp_path / "run" / "aggregator") == contents(other)
