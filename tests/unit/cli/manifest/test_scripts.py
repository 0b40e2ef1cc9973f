"""A script is drafted, checked and packed by reading it. None of these tests runs one."""

import shlex

import pytest

import fedjob
from fedjob._cluster.code import packing
from fedjob._cluster.code.images import Image
from fedjob._engine.listening import join_command
from fedjob._engine.packing import choose_packing
from fedjob._engine.preloading import libraries_of
from fedjob._local.code import Code
from fedjob._local.machine import Machine
from fedjob._manifest.reading import check_document, load_manifest
from fedjob_operator._api.stateless import has_state_claims
from fedjob_operator._validation.rules import local_notes, local_problems, unsupported_on_cluster
from tests.integration.steering import invoke
from tests.support.own_code import write_files
from tests.support.runs import manifest, write_manifest
from tests.support.script_project import ARGS, FILES, INIT, a_script_project

IMPORT = "from fedjob_client import script\n"
LOOP = IMPORT + "for epoch in script.rounds(model): epoch.report(num_examples=1)\n"
FEDERATED = IMPORT + "script.federate(trainer)\n"


def a_document(group=None, **spec):
    groups = [{"name": "clients", "replicas": 3, "trainer": "train.py"} | (group or {})]
    return manifest("j", rounds=2, model={"name": "net"}, clientGroups=groups, **spec)


def a_job(group=None, **spec):
    return check_document(a_document(group, **spec))


@pytest.fixture
def archive(tmp_path, monkeypatch):
    monkeypatch.setattr(packing, "default_image", lambda *_, **__: Image.STOCK)
    return lambda job, *include: packing.archive_for(None, job, Code(tmp_path), is_wanted=False, include=include)


def test_a_draft_suits_a_laptop_and_a_cluster(tmp_path, archive):
    done = invoke(*INIT, "--clients", "4", "--secure-aggregation", cwd=a_script_project(tmp_path))
    assert done.exit_code == 0, done.output
    job = load_manifest(tmp_path / "job.yaml")
    (group,) = job.spec.client_groups
    assert (group.trainer, list(group.args), group.replicas) == ("src/run-walk.py", ARGS, 4)
    assert has_state_claims(job.spec, group)
    assert job.spec.privacy.secure_aggregation
    assert local_problems(job) == local_notes(job) == unsupported_on_cluster(job.spec) == []
    assert archive(job, "settings").files == [*FILES]
    with pytest.warns(fedjob.FedjobWarning, match=r"add include=\['settings/fast.toml'\]"):
        assert archive(job).files == [*FILES][1:]


@pytest.mark.parametrize(
    ("source", "evaluates"),
    [
        (LOOP, False),
        (IMPORT + "script.rounds(m, evaluate=None)", False),
        ("from fedjob_client.script import rounds as passes\npasses(m, evaluate=f)", True),
        ("import fedjob_client.script as fed\nfed.rounds(m, evaluate=f)", True),
        ("import engine", True),
        (FEDERATED + "Trainer(eval_dataset=held_out)", True),
        (FEDERATED + "Trainer(eval_dataset=held_out if wanted else None)", False),
        (FEDERATED + "def validation_step(): ...\ntrainer.fit(m, a, b)", True),
        (FEDERATED + "def validation_step(): ...\ntrainer.fit(m, a)", False),
        (FEDERATED + "trainer.fit(model=instantiate(cfg.model), datamodule=instantiate(cfg.data))", True),
        (FEDERATED + "def training_step(): ...\ntrainer.fit(m, datamodule=d)", False),
        (FEDERATED + "def train_dataloader(): ...\ntrainer.fit(m, datamodule=d)", False),
    ],
)
def test_the_clients_evaluate_only_if_the_script_can(tmp_path, source, evaluates):
    write_files(tmp_path, {"train.py": source, "engine.py": IMPORT + "script.rounds(m, evaluate=f)", ".gitignore": "*"})
    assert invoke("init", "--script", "torchrun --nproc_per_node=2 ./train.py", cwd=tmp_path).exit_code == 0
    spec = load_manifest(tmp_path / "job.yaml").spec
    assert spec.evaluation.modes == (("Clients",) if evaluates else ())
    assert spec.client_groups[0].torchrun_processes == 2


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--nnodes 2 --nproc-per-node 4", (2, 4)),
        ("--nproc_per_node=4 --nnodes=2", (2, 4)),
        ("--nnodes 3", (3, 1)),
        ("--nnodes 1 --nproc-per-node 2", (None, 2)),
    ],
)
def test_the_options_of_torchrun_become_those_of_the_group(tmp_path, options, expected):
    write_files(tmp_path, {"train.py": IMPORT + "script.rounds(m)"})
    assert invoke("init", "--script", f"torchrun {options} train.py --nnodes 7", cwd=tmp_path).exit_code == 0
    [group] = load_manifest(tmp_path / "job.yaml").spec.client_groups
    assert (group.nodes, group.torchrun_processes, group.args) == (*expected, ("--nnodes", "7"))


@pytest.mark.parametrize(
    ("source", "arguments", "message"),
    [
        ("import torch", (), "for epoch in script.rounds("),
        ("from trl import SFTTrainer\nSFTTrainer().train()", (), "script.federate(trainer)"),
        ("def (", (), "not valid Python"),
        (LOOP, ("--script", "absent.py"), "no file absent.py"),
        (LOOP, ("--script", "torchrun --standalone --max-restarts 3 train.py"), "has --max-restarts, which no job"),
        (LOOP, ("--script", "bash train.py"), "does not begin with a Python file"),
        (LOOP, ("--script", "my train.py"), "rename my train.py"),
        (LOOP, ("jobs/job.yaml",), "outside the manifest's folder"),
        (LOOP, ("--", "--lr", "1"), "quote arguments"),
        (LOOP, ("--label", "y"), "--label is not for a script"),
        (LOOP, ("--clients", "2", "--secure-aggregation"), "have 2 parties"),
    ],
)
def test_a_refused_draft_writes_nothing(tmp_path, source, arguments, message):
    write_files(tmp_path, {"train.py": source, "my train.py": source, "jobs/notes": ""})
    done = invoke("init", "--script", "train.py", *arguments, cwd=tmp_path)
    assert done.exit_code == 2
    assert message in done.output
    assert not [*tmp_path.rglob("*.yaml")]


@pytest.mark.parametrize("reading", ['np.load(f"data/{index}/train.npz")', 'Path(__file__).parent / "data"'])
def test_a_draft_asks_for_the_inputs_of_a_script_that_names_a_folder(tmp_path, reading):
    write_files(tmp_path, {"train.py": LOOP + reading, "data/0/train.npz": ""})
    refused = invoke("init", "--script", "train.py", cwd=tmp_path)
    assert refused.exit_code == 2
    assert not (tmp_path / "job.yaml").exists()

    step = shlex.split(refused.output.partition("; add ")[2].partition(";")[0])
    assert invoke("init", "--script", "train.py", *step, cwd=tmp_path).exit_code == 0
    assert load_manifest(tmp_path / "job.yaml").spec.inputs == ("data",)
    assert invoke("init", "--script", "train.py", "--force", "--set", "spec.inputs=[]", cwd=tmp_path).exit_code == 0


def test_validate_reads_the_script_without_running_it(tmp_path):
    file = write_manifest(tmp_path, a_document())
    assert "there is no" in invoke("validate", file, cwd=tmp_path).output
    write_files(tmp_path, {"train.py": "open('ran', 'w')"})
    done = invoke("validate", file, cwd=tmp_path)
    assert done.exit_code == 0
    assert "Add these lines" in done.output
    assert not (tmp_path / "ran").exists()
    write_files(tmp_path, {"train.py": "\nreturn"})
    done = invoke("validate", file, cwd=tmp_path)
    assert done.exit_code == 2
    assert "line 2" in done.output


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"training": {"mixedPrecision": "BFloat16"}}, "mixedPrecision"),
        ({"training": {"gradientAccumulation": 2}}, "gradientAccumulation"),
        ({"training": {"maxGradNorm": 1}}, "maxGradNorm"),
        ({"training": {"vectorize": True}}, "vectorize"),
        ({"training": {"localBaseline": True}, "evaluation": {"modes": ["Clients"]}}, "localBaseline"),
        ({"privacy": {"differential": {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 3}}}, "trainer"),
        ({"strategy": {"name": "own:Asking", "traits": {"hasQueries": True}}}, "trainer"),
        ({"group": {"args": ["a\0"]}}, "args"),
        ({"group": {"gpus": 1, "torchrunProcesses": 2}, "evaluation": {"modes": ["Clients"]}}, "torchrunProcesses"),
        ({"group": {"replicas": 5000}, "privacy": {"secureAggregation": {}}}, "clientGroups"),
    ],
)
def test_what_a_script_cannot_follow_is_refused_everywhere(spec, field):
    job = a_job(**spec)
    (problem,) = local_problems(job)
    assert problem.path.endswith(field)
    assert unsupported_on_cluster(job.spec) == [problem]


def test_the_clients_of_a_script_share_neither_processes_nor_libraries(tmp_path):
    write_files(tmp_path, {"train.py": "import torch"})
    job = a_job({"replicas": 100})
    assert choose_packing(job.spec, Machine(cores=2, memory_bytes=10**9), own_bytes=10**8, built_in_bytes=1) == {}
    assert libraries_of(job, str(tmp_path)) == []


def test_a_framework_gets_the_image_with_pytorch(tmp_path, archive):
    write_files(tmp_path, {"train.py": "import transformers\n" + FEDERATED})
    packed = archive(a_job())
    assert packed.fields["torch"]


def test_a_missing_script_is_named_with_a_dockerfile(tmp_path, archive):
    with pytest.raises(fedjob.UsageError, match=r"train\.py is not in") as caught:
        archive(a_job())
    assert "COPY train.py /opt/trainer/train.py" in caught.value.remedy


def test_data_that_a_script_or_its_arguments_name_stay_here_with_a_warning(tmp_path, archive):
    write_files(tmp_path, {"train.py": LOOP + "glob('./scans/*.nii')", "scans/1.nii": "", "patients.json": "[]"})
    with pytest.warns(fedjob.FedjobWarning) as caught:
        assert archive(a_job({"args": ["--data", "patients.json", ""]})).files == ["train.py"]
    (warning,) = caught
    assert "name scans/, patients.json, which is not sent" in str(warning.message)
    assert "add include=['scans', 'patients.json']; otherwise put data on a volume" in str(warning.message)


def test_python_takes_the_path_of_a_script(tmp_path):
    job = fedjob.Job(trainer=tmp_path / "src/run-walk.py", folder=a_script_project(tmp_path), clients=3, rounds=2)
    assert job.spec.client_groups[0].trainer == "src/run-walk.py"
    assert job.validate() == []


def test_members_are_told_the_whole_command():
    job = a_job({"replicas": None, "external": {}, "args": ["--lr", "1"]})
    assert join_command(job, "URL").endswith(" --trainer 'train.py --lr 1'")


@pytest.mark.parametrize(("keep", "named"), [("[]", '"best", "rate"'), ('["best"]', '"rate"')])
def test_the_variables_that_outlast_a_pass_are_named(tmp_path, keep, named):
    source = f"""
def main():
    rate, best, total, limit = 1, None, 0, 5
    for epoch in script.rounds(model, keep={keep}):
        total = 0
        total += train(limit)
        best = min(best, total)
        rate /= 4
"""
    write_files(tmp_path, {"train.py": IMPORT + source})
    assert f"to keep: {named}\n" in invoke("init", "--script", "train.py", cwd=tmp_path).output
