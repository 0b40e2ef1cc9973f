"""Fingerprints follow the content of a client's files and code, and nothing else."""

import os
import shutil
import sys
from unittest import mock

import pytest

from fedjob_client._lifecycle import data_files
from fedjob_client._lifecycle.data_files import DataFiles
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._messages.report_privacy import disclosed
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol.aggregator_api import TrainingReport
from tests.unit.client.builders import a_config

MEMBER = {"server_urls": ("http://127.0.0.1:1",)}
NOISE = {"differential": {"unit": "Client", "clipNorm": 1, "noiseMultiplier": 1, "delta": 1e-5, "maxEpsilon": 9}}
CODE = {
    "ward/__init__.py": "",
    "ward/fit.py": "import json\nfrom . import layers\ndef later():\n    from ward_rates import RATE\n",
    "ward/layers.py": "WIDTH = 3\n",
    "ward_rates.py": "RATE = 1\n",
    "ward/unused.py": "",
}


@pytest.fixture(autouse=True)
def _imports():
    with mock.patch.object(sys, "path", [*sys.path]):
        yield
    for name in ("ward", "ward.fit", "ward.layers"):
        sys.modules.pop(name, None)


def written(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())
    return folder


def tracked(config, **settings):
    tracker = ProvenanceTracker(config, config.data, Settings(**settings))
    tracker.settle()
    return tracker


def reading(path, **fields):
    return a_config(data={"name": "own", "path": str(path)}, **fields)


@pytest.mark.parametrize("named", [{"trainer": "ward.fit:Net"}, {"algorithm": {"name": "ward.fit:Count"}}])
def test_code_counts_with_what_it_imports_but_not_with_its_place_or_line_endings(tmp_path, named):
    def code(folder, files):
        return tracked(a_config(trainer_path=str(written(tmp_path / folder, files)), **named)).told.code

    first = code("first", CODE)
    assert first.keys() == named.keys()
    assert code("windows", {name: "\ufeff" + text.replace("\n", "\r\n") for name, text in CODE.items()}) == first
    for at, name in enumerate(CODE):
        assert (code(str(at), CODE | {name: CODE[name] + "x = 1"}) == first) == ("unused" in name)


def test_a_member_refuses_a_later_job_while_an_imported_module_is_stale(tmp_path):
    config = a_config(trainer="ward.fit:Net", trainer_path=str(written(tmp_path, CODE)))
    first = tracked(config, **MEMBER).told
    __import__("ward.fit")
    written(tmp_path, {"ward/layers.py": "WIDTH = 4\n"})
    for _ in range(2):
        with pytest.raises(RefusedError, match="has changed since this client imported it; restart"):
            tracked(config, **MEMBER)
    written(tmp_path, CODE)
    assert tracked(config, **MEMBER).told == first
    elsewhere = written(tmp_path / "elsewhere", {"clinic.py": "import ward.fit"})
    assert tracked(a_config(trainer="clinic:Net", trainer_path=str(elsewhere)), **MEMBER).told.code


def test_the_key_of_data_belongs_to_one_client_and_job_and_outlasts_a_pod(tmp_path, monkeypatch):
    def told(state, job="one", **settings):
        return tracked(reading(tmp_path / "rows", job_uid=job), state_dir=tmp_path / state, **settings).told

    written(tmp_path, {"rows": "1,2"})
    assert told("a", **MEMBER) == told("a", **MEMBER)
    others = [told("a", **MEMBER), told("b", **MEMBER), told("a", "two", **MEMBER)]
    assert len({part for each in others for part in each.data_fingerprint.split(":")}) == 6
    monkeypatch.setenv(TEMPORARY_STATE_VARIABLE, "1")
    assert (before := told("c", token="pod")) == told("d", token="pod")
    written(tmp_path, {"rows": "1,3"})
    after = told("e", token="pod")
    assert (after != before, after.data_fingerprint[:8]) == (True, before.data_fingerprint[:8])


def test_with_noise_only_the_log_tells_of_a_change(tmp_path, caplog):
    config = reading(written(tmp_path / "data", {"rows": "1,2"}), privacy=NOISE)
    tracked(config, state_dir=tmp_path / "state")
    written(tmp_path / "data", {"rows": "1,3"})
    again = tracked(config, state_dir=tmp_path / "state")
    assert "changed during the job" in caplog.text
    assert again.told.data_fingerprint is None
    assert disclosed(again.added_to(TrainingReport(), 2), config.privacy) == TrainingReport()


@pytest.mark.parametrize(
    ("files", "is_change"),
    [({"a/1": "y"}, True), ({"b/2": ""}, True), ({"a/1": "x", ".cache": "z", "run/log": "z"}, False)],
)
def test_a_running_client_notices_other_content_in_a_folder(tmp_path, files, is_change):
    written(tmp_path, {"a/1": "x"})
    (tmp_path / "a/loop").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "pipe")
    tracker = tracked(reading(tmp_path), state_dir=tmp_path / "run/state")
    os.utime(written(tmp_path, files) / "a/1", (5, 5))
    assert tracker.added_to(TrainingReport(), 1).notices == (("DataChanged",) if is_change else None)


def test_large_data_are_sampled_and_still_equal_to_their_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(data_files, "MAX_READ_FILES", 2)
    folder = written(tmp_path / "data", dict.fromkeys("abcdef", "x"))
    files = DataFiles([folder])
    assert DataFiles([shutil.copytree(folder, tmp_path / "copy", copy_function=shutil.copy)]).digest == files.digest
    os.utime(written(folder, {"b": "y"}) / "b", (5, 5))
    assert (DataFiles([folder]).digest, files.has_changed()) == (files.digest, True)
    assert DataFiles([written(folder, {"b": "longer"})]).digest != files.digest


ROWS = "".join(f"{number},{number % 2}\n" for number in range(80))


def rows_digest(folder, name, *, settings=None, privacy=None, **data):
    config = a_config(data={"name": "csv", "path": str(folder / name), **data}, privacy=privacy)
    return tracked(config, **settings or {}).rows_digest(config)


def test_only_clients_with_the_same_training_rows_have_the_same_digest_of_them(tmp_path):
    written(tmp_path, {"north": ROWS, "copy": ROWS, "south": ROWS[::-1], "test": ROWS * 2})
    test = {"testPath": str(tmp_path / "test")}
    digest = rows_digest(tmp_path, "north", parameters=test)
    assert digest == rows_digest(tmp_path, "copy") is not None
    others = [
        rows_digest(tmp_path, "south", parameters=test),
        rows_digest(tmp_path, "copy", parameters={"sheet": "second"}),
        *(rows_digest(tmp_path, "copy", partition={"scheme": "IID", "index": part, "count": 2}) for part in (0, 1)),
    ]
    assert len({digest, *others}) == 5


def test_members_private_jobs_and_tiny_files_have_no_digest_of_their_rows(tmp_path):
    written(tmp_path, {"north": ROWS, "tiny": "1,0\n"})
    assert rows_digest(tmp_path, "north", settings=MEMBER) is None
    assert rows_digest(tmp_path, "north", privacy=NOISE) is None
    assert rows_digest(tmp_path, "tiny") is None
