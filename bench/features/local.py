"""Features on this machine, through the command line and Python."""

import json
from pathlib import Path

from bench.features.inputs import ROUNDS, VARIANTS, group, manifest, perceptrons, repository
from bench.features.timing import FEDJOB, Timer, failure_of, python, run
from bench.interfaces.views import long_run


def jobs(timer: Timer) -> None:
    """Few bits, masks, Scaffold, round 0, kept rounds, code from Git, edits, `model pull` and `describe`."""
    clients = group(is_large=timer.is_large)
    plain = manifest("plain", clients)
    timer.floor("lossless job: fedjob run", [FEDJOB, "run", plain, "--dir=plain"])
    timer.time("lossless job: Python", python(f"fedjob.Job.from_yaml({plain!r}).run('plain-python')"))
    for name, fields in VARIANTS.items():
        run_both(timer, name, manifest(name, clients, **fields))
        run(["rm", "-r", f"{name}-python"])
    with repository(is_large=timer.is_large) as git:
        run_both(timer, "git", manifest("git", clients, code={"git": git.model_dump()}))
    for name, built_in, fields in perceptrons(is_large=timer.is_large):
        run_both(timer, name, manifest(name, built_in, **fields), is_floor=name == "fedavg")

    timer.floor("a new job of one round", [FEDJOB, "run", plain, "--set=spec.rounds=1"])
    arguments = group(is_large=timer.is_large, rate="2")["args"]
    edits = [f"spec.rounds={ROUNDS + 1}", f"spec.clientGroups[0].args={json.dumps(arguments)}"]
    timer.time("edit, and one more round: fedjob resume", [FEDJOB, "resume", "plain", *(f"--set={e}" for e in edits)])
    timer.time("edit, and one more round: Python", python(f"fedjob.open('plain-python').resume(*{edits})"))
    run_both(timer, "only-evaluate", manifest("only-evaluate", clients, rounds=0))

    model = max(Path("kept").rglob("*.safetensors"), key=lambda path: path.stat().st_size)
    timer.floor("cp, sha256sum", ["cp", model, "copy"], ["sha256sum", "copy"])
    timer.time("kept round: fedjob model pull", [FEDJOB, "model", "pull", "kept", "--checkpoint=1"])
    timer.time("kept round: Python", python("fedjob.open('kept').model(1).save('first.safetensors')"))

    described = str(long_run(Path.cwd()).path) if timer.is_large else "plain"
    timer.floor("import the API", python("fedjob.open"))
    timer.time("fedjob describe", [FEDJOB, "describe", described])
    timer.time("describe: Python", python(f"print(fedjob.open({described!r}).describe())"))


def run_both(timer: Timer, name: str, file: str, *, is_floor: bool = False) -> None:
    """Time a job through the command line, and through Python."""
    timer.time(f"{name}: fedjob run", [FEDJOB, "run", file, f"--dir={name}"], is_floor=is_floor)
    timer.time(f"{name}: Python", python(f"fedjob.Job.from_yaml({file!r}).run('{name}-python')"))


def faults(timer: Timer) -> None:
    """The report of a NaN, and the correction of a job that has failed before round 1."""
    clients = group(is_large=timer.is_large)
    timer.floor("a job of one round", [FEDJOB, "run", manifest("plain", clients, rounds=1)])
    file = manifest("nan", group(is_large=timer.is_large, rate="nan"), rounds=1)
    with timer.timing("report a NaN: fedjob run"):
        failure_of([FEDJOB, "run", file, "--dir=command"], "not finite")
    with timer.timing("report a NaN: Python"):
        failure_of(python(f"fedjob.Job.from_yaml({file!r}).run('python')"), "not finite")
    edit = f"spec.clientGroups[0].args={json.dumps(clients['args'])}"
    timer.time("correct it: fedjob resume", [FEDJOB, "resume", "command", f"--set={edit}"])
    timer.time("correct it: Python", python(f"fedjob.open('python').resume({edit!r})"))


def trackers(timer: Timer) -> None:
    """The curves of each client, for TensorBoard and for MLflow, which it needs."""
    rounds = 200 if timer.is_large else ROUNDS
    clients = group(is_large=False) | {"replicas": 10 if timer.is_large else 3}
    run([FEDJOB, "run", manifest("plain", clients, rounds=rounds), "--dir=plain"])
    timer.floor("fedjob rounds", [FEDJOB, "rounds", "plain"])
    timer.time("TensorBoard: fedjob rounds", [FEDJOB, "rounds", "plain", "--tensorboard=command"])
    timer.time("TensorBoard: Python", python("fedjob.open('plain').track(tensorboard='python')"))
    empty = "import mlflow; mlflow.MlflowClient('sqlite:///{}.db').create_experiment('empty')"
    run(python(empty.format("first")))  # fills the caches
    timer.floor("an empty experiment of MLflow", python(empty.format("floor")))
    timer.time("MLflow: fedjob rounds", [FEDJOB, "rounds", "plain", "--mlflow=sqlite:///command.db"])
    timer.time("MLflow: Python", python("fedjob.open('plain').track(mlflow='sqlite:///python.db')"))
