"""Two jobs with code under secure aggregation, whose models depend on each site's data and kept state."""

from contextlib import contextmanager

import psutil

from tests.integration.federation.jobs import training
from tests.support.own_code import write_files
from tests.support.pod_sites import SITE_VARIABLE, PodConsortium
from tests.support.waiting import wait_until

PODS = {"north": {}, "south": {}, "east": None}
PROCESSES = dict.fromkeys(PODS)
IMAGE = f"registry.example.org/team/unet@sha256:{'ab' * 32}"

WITNESS = """
import os, pathlib, sys, tempfile, time

with open({imports!r}, "a") as file:
    print(os.environ.get({variable!r}, "elsewhere"), file=file)

def gate(data, step):
    site = os.environ.get({variable!r})  # without pods, the code gets a copy of the data
    hold = (pathlib.Path({imports!r}).with_name(site) if site else data.parent) / f"hold-{{step}}"
    if hold.exists():
        hold.with_suffix(".found").write_bytes(search())
        hold.with_suffix(".new").write_text(str(os.getpid()))
        hold.with_suffix(".new").replace(hold.with_suffix(".pid"))
    while hold.exists():
        time.sleep(0.02)

def search():
    '''Return the environment and arguments of this process and of a script's parent, and all files of a pod.'''
    processes = ["self", *([os.getppid()] if "_FEDJOB_SCRIPT" in os.environ else [])]
    files = [pathlib.Path(f"/proc/{{each}}/{{part}}") for each in processes for part in ("environ", "cmdline")]
    if {variable!r} not in os.environ:
        state = pathlib.Path(__file__).parents[1]
        for folder in (os.getcwd(), tempfile.gettempdir(), os.environ["HOME"], state):
            files += [file for file in pathlib.Path(folder).rglob("*") if file.is_file()]
    return repr((os.environ, sys.argv)).encode() + b"".join(file.read_bytes() for file in files)
"""
"""The module of both jobs that notes where it is imported, and waits at a site with the file ``hold-STEP``."""
SCRIPT = """
import csv
import numpy as np
from fedjob_client import script

if __name__ == "__main__":
    from witness import gate

    data = script.context().data_path()
    ages = np.array([float(row["age"]) for row in csv.DictReader(data.open())]) / 100
    model, passes, random = {"w": np.zeros(4, np.float32)}, [], np.random.default_rng(1)

    def validate():
        gate(data, f"evaluation-{len(passes)}")
        return {"loss": float(np.mean((ages - model["w"][0]) ** 2)), "num_examples": len(ages)}

    for epoch in script.rounds(model, keep=[passes, random], evaluate=validate):
        passes.append(int(epoch))
        model["w"] += len(passes) / 8 * (random.choice(ages, 4) - model["w"])
        gate(data, f"training-{epoch + 1}")
        epoch.report(num_examples=len(ages))
"""
CLASS = """
import numpy as np
from fedjob_client.trainer import Update
from witness import gate

class Momentum:
    def __init__(self, context):
        self.data = context.load_data()
        self.path = context.data_path()
        self.velocity = np.zeros(self.data.train.x.shape[1], np.float32)

    def init(self, seed):
        return {"w": np.random.default_rng(seed).normal(size=self.velocity.shape).astype(np.float32)}

    def train(self, params, config):
        x, y = self.data.train.x, self.data.train.y
        self.velocity = (0.9 * self.velocity + x.T @ np.tanh(x @ params["w"] - y) / len(y)).astype(np.float32)
        gate(self.path, f"training-{config.round}")
        return Update(params={"w": params["w"] - 0.01 * self.velocity}, num_examples=len(y))

    def evaluate(self, params, config):
        gate(self.path, f"evaluation-{config.round}")
        return {"loss": float(np.mean((self.data.test.x @ params["w"] - self.data.test.y) ** 2))}
"""
KINDS = ("script", "class")


@contextmanager
def federation(folder, pods, *options, url=None, variables=None):
    """Run a federation whose coordinator has the code of both jobs."""
    with PodConsortium(folder, *options, url=url) as heart:
        witness = WITNESS.format(imports=str(folder / "imports"), variable=SITE_VARIABLE)
        write_files(heart.home, {"witness.py": witness, "walk.py": SCRIPT, "momentum.py": CLASS})
        heart.add_sites(pods, variables=variables)
        yield heart


FAKE_GPU = {"gpus": 1, "device": "CPU"}


def job(kind, name, *, group=None, **spec):
    """Return the manifest of one of `KINDS`. By default, its group asks for a GPU."""
    if kind == "script":
        spec = {"trainer": "walk.py", "data": {"name": "patients"}, "privacy": {"secureAggregation": {}}} | spec
    else:
        spec = {"trainer": "momentum:Momentum"} | spec
    document = training(name, model={"name": "own"}, **spec)
    document["spec"]["clientGroups"][0] |= FAKE_GPU if group is None else group
    return document


def outcome(heart, run):
    """Wait for a job to complete, and return the digest and the metrics of each round."""
    heart.complete(run)
    return [(record.digest, record.metrics) for record in run.folder.rounds()]


class Gate:
    """Holds a site's trainer in a step such as ``training-2``, after it has changed its state."""

    def __init__(self, heart, site, step):
        self._heart = heart
        self._file = heart.agents[site].file.with_name(f"hold-{step}")
        self._file.with_suffix(".pid").unlink(missing_ok=True)
        self._file.touch()

    def reached(self):
        """Wait until a further process has arrived, and return it."""
        file = self._file.with_suffix(".pid")
        wait_until(file.exists, lambda: f"a trainer at {self._file.name}{self._heart.logs()}")
        process = psutil.Process(int(file.read_text()))
        file.unlink()
        return process

    def found(self):
        """Return all that the code could read there."""
        return self._file.with_suffix(".found").read_bytes()

    def open(self):
        self._file.unlink(missing_ok=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.open()


def member_of(agent):
    """Return the process of a site's only member."""
    (member,) = [child for child in agent.children() if child.ppid() == agent.process.pid]
    return member


def wait_for_reason(run, *words):
    """Wait until the message of a job's status has these words, and return the whole status as text."""

    def told():
        status = run.folder.document() and run.folder.status()
        return status and all(word in (status.message or "") for word in words) and status.model_dump_json()

    return run.wait_until(told, f"a status with {words}")
