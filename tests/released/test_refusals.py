"""A folder of another format, or one that cannot be read, is refused and stays as it was."""

import json
import shutil

import pytest

from fedjob_aggregator._replication.follower import open_replica
from fedjob_aggregator._storage.checkpoints import CheckpointStore
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._storage.job_folder import FORMAT, FolderError
from tests.integration.steering import invoke
from tests.released.releases import RELEASES, contents
from tests.support.runs import fedjob

NEWER = FORMAT + 1
RESUME = ("run", "interrupted.yaml", "--dir", "interrupted", "--resume")


@pytest.fixture(params=RELEASES, ids=str)
def release(request):
    """None is ``slow``, so that CI runs only a sample of each matrix."""
    return request.param


def fields_of(file):
    return {name: value for name, value in json.loads(file.read_bytes()).items() if name != "checksum"}


def newer(file):
    file.write_text(json.dumps(fields_of(file) | {"format": NEWER, "unheardOf": 1}))


def torn(file):
    file.write_bytes(file.read_bytes()[: file.stat().st_size // 3])


def missing(path):
    shutil.rmtree(path) if path.is_dir() else path.unlink()


def foreign(folder):
    shutil.rmtree(folder)
    shutil.copytree(folder.parents[1] / "finished/aggregator", folder)


def assert_names_both(message):
    assert f"has format {NEWER}" in message
    assert f"reads format {FORMAT}" in message
    assert "damaged" not in message


@pytest.mark.matrix
@pytest.mark.parametrize("file", ["job.json", "aggregator/manifest.json"])
def test_every_command_names_both_formats(stored, file):
    newer(stored / "interrupted" / file)
    before = contents(stored)
    for command in ("rounds", "verify", "describe", "model pull", "model show", "predict"):
        done = invoke(*command.split(), "interrupted", cwd=stored)
        assert done.exit_code == 2
        assert_names_both(done.stderr)
    assert_names_both(fedjob(*RESUME, cwd=stored).stderr)
    assert contents(stored) == before


def test_a_server_refuses_a_folder_with_one_newer_session(stored):
    newer(stored / "server/session-1/aggregator/manifest.json")
    before = contents(stored)
    assert_names_both(fedjob("server", "server.yaml", "--dir=server", "--port=0", cwd=stored).stderr)
    assert contents(stored) == before


@pytest.mark.matrix
@pytest.mark.parametrize("opened", [CheckpointStore, open_replica])
def test_an_aggregator_leaves_a_volume_of_another_format_alone(stored, opened):
    volume = stored / "standbys/aggregator-2"
    newer(volume / "manifest.json")
    (volume / ".lock").unlink()
    before = contents(volume)
    with pytest.raises(FolderError) as refused:
        opened(volume, job_uid=None)
    assert refused.value.reason is Reason.UNSUPPORTED_FORMAT
    assert_names_both(str(refused.value))
    assert contents(volume) == before


@pytest.mark.parametrize("damage", [torn, missing])
def test_an_aggregator_does_not_repair_a_log_that_it_refuses(stored, damage):
    volume = stored / "interrupted/aggregator"
    damage(volume / "rounds.jsonl")
    before = contents(volume)
    with pytest.raises(FolderError, match=r"rounds\.jsonl ends at round"):
        CheckpointStore(volume)
    assert contents(volume) == before


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("pattern", "damage"),
    [
        ("job.json", torn),
        ("aggregator", missing),
        ("aggregator", foreign),
        ("aggregator/manifest.json", torn),
        ("aggregator/rounds.jsonl", torn),
        ("aggregator/checkpoints/round-000003.safetensors", torn),
        ("aggregator/checkpoints/round-000003.state.safetensors", missing),
        ("clients/*/client-1/*.safetensors", torn),
    ],
)
def test_a_failed_resume_changes_nothing(stored, pattern, damage):
    path = max((stored / "interrupted").glob(pattern))
    damage(path)
    before = contents(stored)
    done = fedjob(*RESUME, "--set", "spec.rounds=9", cwd=stored)
    assert done.returncode in (1, 2)
    assert done.stderr.startswith("fedjob: ")
    assert str(path.relative_to(stored)) in done.stderr
    assert contents(stored) == before
