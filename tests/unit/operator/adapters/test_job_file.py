"""The job file of a local run, which is replaced atomically."""

import asyncio
import json
import os
from pathlib import Path

import pytest

from fedjob_operator._adapters.local import JobFile
from fedjob_operator._ports import StatusConflictError, StoreUnavailableError
from tests.support.builders import a_job, seen, settled

JOB = a_job().with_status(term=0).build()
RICH = settled(a_job().evaluated().objective().in_round(1, 0, 1, 2), seen().aggregator(committed=0).ready(0, 1, 2))[0]


@pytest.fixture
def path(tmp_path) -> Path:
    return tmp_path / "job.json"


def write(store, job, **fields):
    return asyncio.run(store.write_status(job, job.status.model_copy(update=fields)))


def test_a_write_can_be_read_back(path):
    written = JobFile(path).create(RICH)
    assert JobFile(path).load() == written
    assert written.spec == RICH.spec
    assert written.status == RICH.status


def test_a_write_on_an_old_version_is_refused_and_changes_nothing(path):
    store = JobFile(path)
    old = store.create(JOB)
    write(store, old, term=1)
    before = path.read_bytes()
    with pytest.raises(StatusConflictError, match="is version"):
        write(store, old, term=7)
    assert path.read_bytes() == before


@pytest.mark.parametrize("broken", ["fsync", "replace"])
def test_a_write_that_fails_leaves_the_old_file(path, monkeypatch, broken):
    store = JobFile(path)
    job = store.create(JOB)
    before = path.read_bytes()

    def refuse(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(*((os, "fsync") if broken == "fsync" else (Path, "replace")), refuse)
    with pytest.raises(StoreUnavailableError, match="No space left on device"):
        write(store, job, term=1)
    assert path.read_bytes() == before
    monkeypatch.undo()
    assert write(store, job, term=1).status.term == 1


def test_a_partial_write_from_a_crash_is_ignored(path):
    store = JobFile(path)
    job = store.create(JOB)
    path.with_name("job.json.new").write_bytes(b'{"apiVersion": "fedjob.')
    assert JobFile(path).load() == job
    assert write(store, job, term=1).status.term == 1
    assert JobFile(path).load().status.term == 1


def test_the_new_file_is_durable_before_it_replaces_the_old_one(path, monkeypatch):
    steps = []
    real_sync, real_replace = os.fsync, Path.replace
    monkeypatch.setattr(os, "fsync", lambda file: (steps.append("sync"), real_sync(file)))
    monkeypatch.setattr(Path, "replace", lambda source, target: (steps.append("replace"), real_replace(source, target)))
    JobFile(path).create(JOB)
    assert steps[:2] == ["sync", "replace"]


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(b"", id="empty"),
        pytest.param(b'{"apiVersion": "fedjob.', id="cut off"),
        pytest.param(b"\xff\xfe\x00", id="no text"),
        pytest.param(b"[]", id="a list"),
        pytest.param(b"null", id="null"),
        pytest.param(b'{"apiVersion": "v1", "kind": "Pod"}', id="another kind"),
        pytest.param(b'{"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {}}', id="no spec"),
    ],
)
def test_a_damaged_file_is_a_value_error(path, content):
    path.write_bytes(content)
    with pytest.raises(ValueError, match=r".+"):
        JobFile(path).load()


@pytest.mark.parametrize(
    ("part", "field", "expected_message"),
    [("spec", "rounds", r"spec\.rounds"), ("metadata", "resourceVersion", "resourceVersion is 'many'")],
)
def test_an_edited_field_is_a_value_error_that_names_it(path, part, field, expected_message):
    JobFile(path).create(JOB)
    document = json.loads(path.read_bytes())
    document[part][field] = "many"
    path.write_text(json.dumps(document), encoding="utf-8")
    with pytest.raises(ValueError, match=expected_message):
        JobFile(path).load()


async def test_a_temporarily_unreadable_file_is_retried(tmp_path):
    path = tmp_path / "job.json"
    path.mkdir()

    with pytest.raises(StoreUnavailableError, match="cannot be read"):
        await JobFile(path).read()
