"""Jobs on a cluster, through kubectl, the command line and Python."""

import os
import shutil
from pathlib import Path

from bench.features.inputs import ROUNDS, VARIANTS, group, perceptrons, repository, sharded_group
from bench.features.namespace import HOST_VARIABLE, Namespace, new_namespace
from bench.features.timing import Timer, python


def cluster_jobs(timer: Timer) -> None:
    """The features of `jobs` and `faults`."""
    clients = group(is_large=timer.is_large)
    with new_namespace() as space:
        code = space.stored_code(clients)
        timer.floor("lossless job: kubectl apply", *space.applied("plain", clients, code=code))
        space.submit_both(timer, "lossless", clients)
        for name, fields in VARIANTS.items():
            timer.time(f"{name}: kubectl apply", *space.applied(name, clients, code=code, **fields))
        faster = group(is_large=timer.is_large, rate="2")
        timer.time("edit, and one more round: kubectl apply", *space.applied("plain", faster, ROUNDS + 1, code=code))
        timer.time("only-evaluate: kubectl apply", *space.applied("only-evaluate", clients, 0, code=code))
        wrong = space.apply("nan", group(is_large=timer.is_large, rate="nan"), code=code)
        timer.time("report a NaN: kubectl apply", wrong, space.wait("fj/nan", "condition=Failed"))
        timer.time("correct it: kubectl apply", *space.applied("nan", clients, code=code))
        for name, built_in, fields in perceptrons(is_large=timer.is_large):
            timer.time(f"{name}: kubectl apply", *space.applied(name, built_in, **fields), is_floor=name == "fedavg")
        _read(timer, space)


def _read(timer: Timer, space: Namespace) -> None:
    opened = f"fedjob.open('kept', namespace={space.name!r})"
    timer.floor("kubectl describe", space.kubectl("describe", "fj/kept"))
    timer.time("fedjob describe", space.fedjob("describe", "kept"))
    timer.time("describe: Python", python(f"print({opened}.describe())"))
    timer.time("kept round: fedjob model pull", space.fedjob("model", "pull", "kept", "--checkpoint=1"))
    timer.time("kept round: Python", python(f"{opened}.model(1).save('first.safetensors')"))
    timer.time("TensorBoard: fedjob rounds", space.fedjob("rounds", "kept", "--tensorboard=command"))
    timer.time("TensorBoard: Python", python(f"{opened}.track(tensorboard='python')"))


def cluster_code(timer: Timer) -> None:
    """Code and wheels from Git and from a folder. FEDJOB_BENCH_HOST is the address at which pods reach this machine."""
    clients = group(is_large=False)
    with new_namespace() as space, repository(os.environ[HOST_VARIABLE], is_large=timer.is_large) as git:
        source = {"git": git.model_dump()}
        timer.floor("git: kubectl apply", *space.applied("git", clients, code=source))
        for name, file in (("wheels", "requirements.txt"), ("project", "pyproject.toml")):
            timer.time(f"{file}: kubectl apply", *space.applied(name, clients, code=source | {"requirements": file}))
        shutil.copy(Path("repository/requirements.txt"), "code")
        space.submit_both(timer, "folder", clients, code={"requirements": "requirements.txt"})


def cluster_nodes(timer: Timer) -> None:
    """The job of `nodes`. The cluster needs the image with PyTorch."""
    client = sharded_group(is_large=timer.is_large)
    with new_namespace() as space:
        timer.floor("nodes: kubectl apply", *space.applied("applied", client, code=space.stored_code(client)))
        space.submit_both(timer, "nodes", client)
