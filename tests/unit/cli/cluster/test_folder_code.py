"""The files that go with a job from its folder."""

import random
import shutil

import pytest

from fedjob import FedjobWarning, UsageError
from fedjob._cluster.code.packing import MAX_FILES, archive_for, archive_for_sites
from fedjob._local.code import Code
from fedjob._manifest.reading import check_document
from fedjob_operator._api.types import dump
from fedjob_protocol._user_code.bundle import digest_of, packed, unpacked
from fedjob_protocol._user_code.preparation import SiteFiles
from fedjob_protocol._user_code.site_files import keep_site_files
from tests.support.own_code import commit_files, git, write_files
from tests.support.runs import manifest

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="needs git")
PROJECT = {
    "src/train.py": "import src.data.rows",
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


def archive(folder, include=(), **spec):
    return archive_for(None, a_job(**spec), Code(folder), is_wanted=True, include=include)


def test_tracked_and_new_source_is_sent_as_it_is_on_disk(tmp_path):
    commit_files(tmp_path, {f"job/{name}": text for name, text in PROJECT.items()} | {"job/gone.py": "", "up.py": ""})
    write_files(tmp_path / "job", {"src/layers/wide.py": "import new, gone, up", "src/new.py": ""})
    (tmp_path / "job/gone.py").unlink()
    content = archive(tmp_path / "job").content
    files = unpacked(content, digest_of(content))
    assert files.keys() == {*SOURCE, "src/new.py"}
    assert files["src/layers/wide.py"] == b"import new, gone, up"


def test_a_hydra_project_is_told_to_include_its_settings_and_its_marker(tmp_path):
    script = "root('.project-root'), main(config_path='../configs', config_name='train')"
    commit_files(tmp_path, PROJECT | {"src/train.py": script, ".project-root": ""})
    with pytest.warns(FedjobWarning, match=r"which is not sent.*add include=\['.project-root', 'configs'\]"):
        assert archive(tmp_path).files == ["src/train.py"]
    assert archive(tmp_path, include=("configs", ".project-root")).files == sorted([*PROJECT, ".project-root"])


def test_no_secret_no_data_and_no_foreign_source_is_sent(tmp_path):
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
        "local.py": "",
        ".gitignore": "local.*",
        ".hidden.py": "",
        ".config/tool/settings.py": "",
        "any/pyvenv.cfg": "",
        "any/lib/a.py": "",
        "conda/conda-meta/history": "",
        "conda/a.py": "",
        "runs/a/fedjob-code/cell.py": "",
        "out/lock": "",
        "out/job.json": "",
        "out/git-code/private.py": "",
        "site/own.py": "",
    }
    folder = tmp_path / "job"
    write_files(folder, PROJECT | unsent | {"../outside/a.py": "", "clone/.git": "", "clone/a.py": ""})
    targets = ["patients.json", "local.py", ".hidden.py", ".config/tool/settings.py", "any/lib/a.py", "../outside/a.py"]
    for index, target in enumerate([*targets, "absent.py"]):
        (folder / f"link{index}.py").symlink_to(target)
    (folder / "linked").symlink_to("../outside")
    assert archive(folder, data={"name": "own", "path": "ward"}).files == SOURCE


@pytest.mark.parametrize("file", ["job/.git/info/exclude", "config/git/ignore", "stated"])
def test_the_patterns_outside_the_project_apply(tmp_path, monkeypatch, file):
    settings = f"[core]\nexcludesFile = {tmp_path.as_posix()}/stated" if file == "stated" else ""
    write_files(tmp_path, {file: "my_*", "gitconfig": settings})
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    script = "def later():\n    import my_notes, my_net"
    write_files(
        tmp_path / "job", {"src/train.py": script, "src/my_notes.py": "", "my_net.py": "", ".gitignore": "!my_net.py"}
    )
    assert archive(tmp_path / "job").files == ["my_net.py", "src/train.py"]


def test_an_imported_package_goes_whatever_it_is_called_and_also_from_another_repository(tmp_path):
    own = ["clone/a.py", "runs/__init__.py", "runs/a.py", "src/train.py"]
    write_files(tmp_path, dict.fromkeys([*own, "clone/.git"], "import runs.a, clone.a"))
    assert archive(tmp_path).files == own


def test_an_included_file_brings_no_neighbour_from_a_hidden_folder(tmp_path):
    write_files(tmp_path, dict.fromkeys(["src/train.py", ".tool/a.py", ".tool/b.py"], ""))
    assert archive(tmp_path, include=(".tool/a.py",)).files == [".tool/a.py", "src/train.py"]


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
def test_included_files_that_do_not_fit_are_refused(tmp_path, more):
    write_files(tmp_path, PROJECT | more)
    with pytest.raises(UsageError, match=r"(?s)limit.* (table.py|m) \(.*Include less"):
        archive(tmp_path, include=("**/*.py",))
    assert archive(tmp_path).files == SOURCE


def test_the_archive_is_the_same_without_a_repository_or_git(tmp_path, monkeypatch):
    write_files(tmp_path, PROJECT)
    plain = archive(tmp_path)
    commit_files(tmp_path, {})
    assert (plain.files, plain.content) == (SOURCE, archive(tmp_path).content)
    monkeypatch.setenv("PATH", "")
    assert archive(tmp_path).content == plain.content


def test_a_new_file_leaves_the_code_of_an_earlier_job_unchanged_but_an_edit_does_not(tmp_path):
    write_files(tmp_path, PROJECT)
    document = dump(a_job())
    archive(tmp_path).name_in(document)
    write_files(tmp_path, {"plot.py": ""})
    assert archive(tmp_path, include=("plot.py",)).has_code_of(check_document(document))
    write_files(tmp_path, {"src/layers/wide.py": "EDITED = 1"})
    assert not archive(tmp_path).has_code_of(check_document(document))


def test_sites_get_no_module_that_the_job_does_not_import(tmp_path):
    commit_files(tmp_path, PROJECT | {"export.py": "connect('UID=me;PWD=x')", "src/test.py": "", "src/a:b.py": ""})
    content = archive_for_sites(a_job({"external": {"federation": "f"}}), Code(tmp_path), include=("configs",))
    assert unpacked(content, digest_of(content)).keys() == PROJECT.keys()


def test_sites_get_the_same_bundle_from_a_folder_as_from_its_commit(tmp_path):
    files = PROJECT | {"rows.csv": "1", "keys.py": "API_KEY = 'abcdefghijk'", ".github/a.py": "", "test.py": ""}
    write_files(tmp_path, files)
    sent = archive_for_sites(a_job({"external": {"federation": "f"}}), Code(tmp_path), include=("configs/**/*.yaml",))
    keep_site_files(tmp_path, SiteFiles(scripts=["src/train.py"], include=["configs/**/*.yaml"]), None)
    of_commit = {name: (tmp_path / name).read_bytes() for name in files if (tmp_path / name).exists()}
    assert sent == packed(of_commit)
    assert of_commit.keys() == PROJECT.keys() - {"configs/zero.json"}


def test_a_file_in_args_that_the_sites_would_lack_is_refused(tmp_path):
    write_files(tmp_path, PROJECT)
    job = a_job({"external": {"federation": "f"}, "args": ["--settings=configs/zero.json"]})
    with pytest.raises(UsageError, match=r"configs/zero\.json, which is not sent to the sites.*add include="):
        archive_for_sites(job, Code(tmp_path), include=())


def test_an_input_that_the_code_names_and_the_sites_would_lack_is_refused(tmp_path):
    write_files(tmp_path, PROJECT | {"src/train.py": "open('configs/zero.json')"})
    job = a_job({"external": {"federation": "f"}}, inputs=["configs/*.json"])
    with pytest.raises(UsageError, match=r"configs/zero\.json, which is not sent to the sites.*add include="):
        archive_for_sites(job, Code(tmp_path), include=())
    assert archive_for_sites(job, Code(tmp_path), include=("configs/zero.json",))


def test_a_job_for_sites_follows_the_manifests_patterns_and_is_prepared_with_pytorch(tmp_path):
    write_files(tmp_path, PROJECT | {"src/layers/wide.py": "import torch", "needs.txt": ""})
    code = {"requirements": "needs.txt", "include": ["configs"]}
    job = a_job({"external": {"federation": "f"}}, code=code, evaluation={"modes": []})
    sent = archive_for(None, job, Code(tmp_path, goes_to_sites=True), is_wanted=True, include=())
    assert (sent.files, sent.fields["torch"]) == (sorted([*PROJECT, "needs.txt"]), True)
