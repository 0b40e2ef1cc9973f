"""The files that go with a job because Git tracks them."""

import random
import shutil
from types import SimpleNamespace

import pytest

from fedjob import FedjobWarning
from fedjob._cluster.code.packing import archive_for, archive_for_sites
from fedjob._local.code import Code
from fedjob._manifest.reading import check_document
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.types import dump
from fedjob_operator._api.volumes import RECORD_ANNOTATION, VolumeRecord
from fedjob_protocol._user_code.archive import MAX_FILES, digest_of, unpack
from tests.support.own_code import commit_files, git, write_files
from tests.support.runs import manifest

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="needs git")
PROJECT = {
    ".project-root": "# marks the root\n",
    "src/train.py": "ROOT = '.project-root'",
    "src/data/rows.py": "from src.layers import wide",
    "src/layers/wide.py": "",
    "configs/train.yaml": "defaults: [{data: rows}]",
    "configs/data/rows.yaml": "_target_: src.data.rows.Rows",
    "configs/zero.json": "{}",
}


def a_job(group=None, **spec):
    group = {"name": "a", "trainer": "src/train.py", **(group or {"replicas": 1, "image": "mine:1"})}
    return check_document(manifest("j", rounds=1, model={"name": "net"}, clientGroups=[group], **spec))


SOURCE = sorted(name for name in PROJECT if not name.startswith("configs/"))


def archive(folder, cluster=None, include=(), **spec):
    return archive_for(cluster, a_job(**spec), Code(folder), is_wanted=True, include=include)


def test_tracked_source_is_sent_as_it_is_on_disk_and_a_marker_without_its_comments(tmp_path):
    commit_files(tmp_path, {f"job/{name}": text for name, text in PROJECT.items()} | {"job/gone.py": "", "up.py": ""})
    write_files(tmp_path / "job", {"src/layers/wide.py": "EDITED = 1", "src/new.py": ""})
    (tmp_path / "job/gone.py").unlink()
    content = archive(tmp_path / "job").content
    files = unpack(content, digest_of(content))
    assert sorted(files) == SOURCE
    assert (files["src/layers/wide.py"], files[".project-root"]) == (b"EDITED = 1", b"")


def test_a_hydra_project_is_told_to_include_its_settings(tmp_path):
    commit_files(tmp_path, PROJECT | {"src/train.py": "main(config_path='../configs', config_name='train')"})
    with pytest.warns(FedjobWarning, match=r"name configs/, which is not sent.*add include=\['configs'\]"):
        assert archive(tmp_path).files == SOURCE
    assert archive(tmp_path, include=("configs",)).files == sorted(PROJECT)


def test_tracking_sends_no_secret_and_no_data(tmp_path):
    unsent = {
        ".env": "# TOKEN=abc",
        ".notes": "Smith has asthma",
        ".github/ci.yaml": "",
        "configs/db.yaml": "password: abcdefgh",
        "configs/secrets.yaml": "",
        "configs/large.yaml": "#" * 70_000,
        "keys.py": "API_KEY = 'abcdefghijk'",
        "secrets/db.py": "",
        "deploy/a.yaml": "apiVersion: v1\nkind: Secret\ndata: {a: YQ==}",
        "patients.json": "[]",
        "notes.txt": "",
        "rows.csv": "",
        "ward/north.yaml": "",
        "runs/a/options.yaml": "",
        "site/party.key": "",
        "site/policy.yaml": "",
        "local.yaml": "",
        ".gitignore": "local.yaml",
    }
    write_files(tmp_path, {"configs/keep": ""})
    (tmp_path / "configs/to_untracked.yaml").symlink_to("../mine.yaml")
    (tmp_path / "configs/to_data.yaml").symlink_to("../patients.json")
    commit_files(tmp_path, PROJECT | unsent | {"src/train.py": ""})
    write_files(tmp_path, {"mine.yaml": "", "src/data/labels.json": "[]"})
    assert archive(tmp_path, data={"name": "own", "path": "ward"}).files == SOURCE


def test_no_program_of_the_repository_runs(tmp_path):
    commit_files(tmp_path, PROJECT)
    hook = tmp_path / ".git/hooks/post-index-change"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\ntouch '{tmp_path}/ran'\n")
    hook.chmod(0o755)
    git(tmp_path, "config", "core.fsmonitor", str(hook))
    assert archive(tmp_path).files == SOURCE
    assert not (tmp_path / "ran").exists()
    git(tmp_path, "ls-files")
    assert (tmp_path / "ran").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    "more",
    [{"table.py": f"# {random.Random(0).randbytes(1 << 20).hex()}"}, {f"m/{n}.py": "" for n in range(MAX_FILES)}],
    ids=["bytes", "files"],
)
def test_a_project_that_does_not_fit_sends_what_the_trainer_imports(tmp_path, more):
    commit_files(tmp_path, PROJECT | more | {"src/train.py": ""})
    with pytest.warns(FedjobWarning, match="that Git tracks do not fit.*only the files that the trainer imports"):
        assert archive(tmp_path).files == ["src/train.py"]


def test_without_a_repository_or_git_only_imports_count(tmp_path, monkeypatch):
    write_files(tmp_path, PROJECT | {"src/train.py": ""})
    assert archive(tmp_path).files == ["src/train.py"]
    commit_files(tmp_path, {})
    monkeypatch.setenv("PATH", "")
    assert archive(tmp_path).files == ["src/train.py"]


def test_a_repository_that_git_cannot_read_is_reported(tmp_path):
    commit_files(tmp_path, PROJECT | {"src/train.py": ""})
    (tmp_path / ".git/index").write_text("damaged")
    with pytest.warns(FedjobWarning, match="Git cannot list the files"):
        assert archive(tmp_path).files == ["src/train.py"]


def test_a_claim_that_was_written_without_tracked_files_is_continued_without_them(tmp_path):
    write_files(tmp_path, PROJECT | {"src/train.py": ""})
    earlier = archive(tmp_path)
    document = dump(a_job())
    earlier.name_in(document)
    volume = KeptVolume(claims=("kept",), job="j", job_uid="1")
    record = VolumeRecord(volume=volume, namespace="a", spec=check_document(document).spec)
    claim = {"metadata": {"annotations": {RECORD_ANNOTATION: record.text()}}}
    cluster = SimpleNamespace(path=lambda _, name: name, request=lambda _, name: {"kept": claim}[name])
    commit_files(tmp_path, {})
    assert archive(tmp_path).content != earlier.content
    assert archive(tmp_path, cluster, aggregator={"storage": {"continueFrom": "kept"}}).content == earlier.content


def test_sites_get_no_unused_module_for_which_they_would_refuse_the_job(tmp_path):
    commit_files(tmp_path, PROJECT | {"profile.py": "", "src/test.py": "", "src/a:b.py": ""})
    content = archive_for_sites(a_job({"external": {"federation": "f"}}), Code(tmp_path), include=("configs",))
    assert unpack(content, digest_of(content)).keys() == PROJECT.keys()
