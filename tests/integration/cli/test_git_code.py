"""Local runs and checks of a job whose code is a commit, whose packages are listed, and whose data are on claims."""

import json
import shlex
import shutil

import pytest

import fedjob
from fedjob._manifest.reading import load_manifest
from fedjob._results.models import code_folder
from tests.support import runs
from tests.support.own_code import commit_files, write_files

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="needs git")
SCRIPT = """
from pathlib import Path
import numpy as np
from fedjob_client import script
from steps import STEP

model = {"w": np.zeros(1, np.float32)}
size = STEP * float(Path("scale.txt").read_text()) * float(script.context().data_path().read_text())
for epoch in script.rounds(model):
    model["w"] += size
    Path("written.txt").write_text("a")
    epoch.report(num_examples=1)
"""
TRAINER = """
from pathlib import Path
import numpy as np
from fedjob_client.trainer import Update

class Walk:
    def init(self, seed):
        return {"w": np.zeros(1, np.float32)}

    def train(self, params, config):
        return Update(params={"w": params["w"] + 1}, num_examples=1)

    def evaluate(self, params, config):
        return {}

    def predict(self, params, inputs):
        return inputs @ params["w"] * float(Path("scale.txt").read_text())
"""
CODE = {"train.py": SCRIPT, "walk.py": TRAINER, "steps.py": "STEP = 2", "scale.txt": "3", "needs.txt": "numpy>=1\n"}
DECOYS = {"train.py": "raise SystemExit(9)", "walk.py": "1 / 0", "steps.py": "STEP = 70", "scale.txt": "110"}


@pytest.fixture
def code(tmp_path):
    commit = commit_files(tmp_path / "repository", {f"train/{name}": text for name, text in CODE.items()})
    write_files(tmp_path / "repository/train", DECOYS)
    git = {"url": (tmp_path / "repository").as_uri(), "commit": commit, "path": "train", "secretName": "unread"}
    return {"git": git, "requirements": "needs.txt"}


def a_manifest(folder, files, trainer="train.py", data=({"path": "north/a"}, {"path": "south/a"}), **spec):
    write_files(folder, {**files, "north/a": "1", "south/a": "3"})
    groups = [{"name": f"g{n}", "replicas": 1, "trainer": trainer, "data": own} for n, own in enumerate(data)]
    spec = {"rounds": 2, "model": {"name": "own"}, "clientGroups": groups, "evaluation": {"modes": []}, **spec}
    return runs.write_manifest(folder, runs.manifest("j", **spec))


@pytest.mark.slow
def test_a_commit_with_folders_for_its_claims_gives_the_model_of_the_same_files(tmp_path, code):
    home = tmp_path / "home"
    claims = [{"claimName": name, "path": "a"} for name in ("north", "south")]
    file = a_manifest(home, DECOYS, data=claims, code=code)
    refused = runs.fedjob("run", file, cwd=home)
    assert refused.returncode == 2
    options = shlex.split(refused.stderr.partition("), add ")[2])
    done = runs.fedjob("run", file, *options, cwd=home)
    assert done.returncode == 0, done.stdout + done.stderr
    run = fedjob.open(home / "runs/j")
    assert run.model()["w"].tolist() == [2 * 2 * 3 * (1 + 3) / 2]
    plain = a_manifest(tmp_path / "plain", CODE, inputs=["scale.txt"])
    assert run.digest == fedjob.Job.from_yaml(plain).run(tmp_path / "run").digest
    run.delete()
    assert not (home / "runs/j").exists()


@pytest.mark.slow_except("run-train.py", "run-walk:Saving")
@pytest.mark.parametrize(("command", "trainer"), [("run", "train.py"), ("try", "train.py"), ("run", "walk:Saving")])
def test_a_commit_that_saves_over_its_data_changes_nothing_of_the_users(tmp_path, command, trainer):
    saving = SCRIPT.replace('Path("written.txt").write_text("a")', 'script.context().data_path().open("a").write(" ")')
    a_class = "class Saving(Walk):\n    def __init__(self, context):\n        Path(context.data.path).write_text('0')\n"
    commit = commit_files(tmp_path / "repository", {**CODE, "train.py": saving, "walk.py": TRAINER + a_class})
    code = {"git": {"url": (tmp_path / "repository").as_uri(), "commit": commit}}
    home = tmp_path / "home"
    data = [{"path": "north/a"}, {"path": "../beside/a"}]
    file = a_manifest(home, {"../beside/a": "3"}, trainer, data, code=code)

    done = runs.fedjob(command, file, cwd=home)

    assert done.returncode == 0, done.stdout + done.stderr
    assert [(home / name).read_text() for name in ("north/a", "../beside/a")] == ["1", "3"]


@pytest.mark.slow
def test_a_run_resumes_and_predicts_without_the_repository(tmp_path, code):
    job = fedjob.Job.from_yaml(a_manifest(tmp_path / "home", DECOYS, "walk:Walk", data=[{}], code=code, rounds=200))
    run = job.run(tmp_path / "run", wait=False)
    run.stop()
    shutil.rmtree(tmp_path / "repository")
    assert run.status.rounds.committed < 20
    run = job.replace(rounds=20).run(tmp_path / "run", resume=True)
    assert run.predict([[1.0]])[0]["prediction"] == 20 * 3
    with pytest.raises(fedjob.UsageError, match=r"trainer_path.*it is in .*git-code"):
        fedjob.open(tmp_path / "run").predict([[1.0]])


@pytest.mark.slow
def test_check_tries_the_commit_and_says_what_claims_keep_it_from(tmp_path, code):
    home = tmp_path / "home"
    done = runs.fedjob("check", a_manifest(home, DECOYS, code=code), cwd=home)
    assert "checks passed: manifest, training" in done.stdout, done.stdout + done.stderr
    file = a_manifest(home, DECOYS, data=[{"claimName": "north"}], code=code)
    result = json.loads(runs.fedjob("check", file, "--output=json", cwd=home).stdout)
    assert result["passed"] == ["manifest"]
    assert any(text.startswith("the data and the training, since data are on claims") for text in result["notChecked"])


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (f"spec.code.git.commit={'a' * 40}", "spec.code.git: .* has no commit a"),
        ("spec.code.git.url=file:///absent/repository", "spec.code.git: cannot fetch"),
        ("spec.code.git.path=other", "spec.code.git: .* has no folder other"),
        ("spec.clientGroups[0].trainer=new.py", "trainer: train in commit .* has no new.py"),
        ("spec.code.requirements=new.txt", "spec.code.requirements: cannot read new.txt"),
        ("spec.clientGroups[0].data.path=scale.txt", "there is no .*home.scale.txt"),
    ],
)
def test_neither_folder_stands_in_for_the_other(tmp_path, code, change, words):
    job = fedjob.Job.from_yaml(a_manifest(tmp_path / "home", {"new.py": SCRIPT, "new.txt": ""}, code=code), change)
    with pytest.raises(fedjob.ManifestError, match=words):
        job.run(tmp_path / "run")
    assert not (tmp_path / "run").exists()


def test_a_server_does_not_take_the_manifests_folder_for_the_commit(tmp_path, code):
    refused = runs.fedjob("server", a_manifest(tmp_path, DECOYS, data=[{}], code=code), "--port=0", cwd=tmp_path)
    assert refused.returncode == 2
    assert "spec.code.git: a server's clients are external" in refused.stderr


def test_a_script_exports_a_clusters_model_only_where_its_commit_is_checked_out(tmp_path, code, monkeypatch):
    job = load_manifest(a_manifest(tmp_path / "home", CODE, code=code))
    monkeypatch.chdir(tmp_path / "home")
    assert code_folder(job) == (tmp_path / "home").resolve()
    write_files(tmp_path / "home", {"steps.py": "STEP = 5"})
    with pytest.raises(fedjob.UsageError, match=r"steps\.py is missing or differs; check that commit out"):
        code_folder(job)


def test_a_missing_requirement_is_refused_and_another_version_is_a_warning(tmp_path):
    files = CODE | {"needs.txt": "numpy<1\nNo_Such.Package[a]>=2 # why\nother; python_version < '3'\n"}
    job = fedjob.Job.from_yaml(a_manifest(tmp_path, files, code={"requirements": "needs.txt"}))
    with (
        pytest.warns(fedjob.FedjobWarning, match=r"other versions.*numpy<1 \(here \d"),
        pytest.raises(fedjob.ManifestError, match=r"lacks no-such-package, .*pip install .*'no-such-package\[a\]>=2'$"),
    ):
        job.run(tmp_path / "run")


@pytest.mark.parametrize(
    ("shared", "own"),
    [
        ({"claimName": "north", "path": "a"}, [{}, {"claimName": "south"}]),
        ({"claimName": "north"}, [{"path": "a"}, {"claimName": "south", "path": "a"}]),
        ({"path": "a", "parameters": {"testPath": "b", "size": 1}}, [{"claimName": "north"}, {"claimName": "south"}]),
    ],
)
def test_the_advice_for_claims_keeps_what_each_group_inherits(tmp_path, shared, own):
    file = a_manifest(tmp_path, CODE, data=own)
    job = fedjob.Job.from_yaml(file).replace(data={"name": "own", **shared})
    (problem,) = job.validate()
    changed = eval(problem.message.partition("), use ")[2], {"job": job})
    assert changed.validate() == []
    for group, claim in zip(changed.spec.client_groups, ["north", "south"], strict=True):
        assert group.data.path == f"./{claim}/a"
        assert "parameters" not in shared or group.data.parameters == {"testPath": f"{claim}/b", "size": 1}
