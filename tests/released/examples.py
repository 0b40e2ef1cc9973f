"""Run the examples of a release, unchanged."""

import json
import shutil
import struct
import sys
from contextlib import ExitStack

import numpy as np
import yaml

from tests.released.serving import started
from tests.support.kubectl import command
from tests.support.runs import fedjob
from tests.support.tcp_ports import free_port

WITH_ADAPTERS = ("08-", "15-", "37-", "50-", "52-", "54-", "55-", "58-")
ONLY_ON_CLUSTERS = ("07-gpus/job.yaml", "61-trees/cluster.yaml")
WITH_HUBS = ("35-federation/job.yaml", "36-recurring/job.yaml", "37-multi-cluster/job.yaml")
WITH_DOWNLOADS = ("59-trl/job.yaml",)
SHORTENED = {"58-monai/job.yaml": ("spec.rounds=2",)}


def manifests(release):
    """Return the examples that `fedjob run` runs without a network."""
    names = (release.folder / "examples.txt").read_text().split()
    return [name for name in names if name not in (*ONLY_ON_CLUSTERS, *WITH_HUBS, *WITH_DOWNLOADS)]


def run_example(release, name, folder):
    """Return the last status of an example.

    Those that need published data get two rounds on generated files.
    """
    shutil.copytree(release.checkout() / "examples", folder)
    file, options = folder / name, [f"--set={setting}" for setting in SHORTENED.get(name, ())]
    spec = yaml.safe_load(file.read_bytes())["spec"]
    python, path = sys.executable, {"PYTHONPATH": str(folder / "site")}
    if write := {"mnist": _mnist, "cifar10": _cifar10}.get(spec.get("data", {}).get("name")):
        options += ["--set", f"spec.data.path={write(folder / 'generated')}", "--set", "spec.rounds=2"]
        options += ["--set", "spec.data.maxTrainSamples=400", "--set", "spec.data.maxTestSamples=50"]
    if (script := file.with_name("make_data.py")).exists():
        command(python, script, cwd=script.parent)
    if file.with_name("src").is_dir():
        offline = ("--quiet", "--no-deps", "--no-index", "--no-build-isolation", "--target", folder / "site")
        command(python, "-m", "pip", "install", *offline, file.parent)
    with ExitStack() as members:
        for group in (group for group in spec["clientGroups"] if "external" in group):
            options += ["--listen", address := f"127.0.0.1:{free_port()}"]
            for _ in range(group["external"].get("minClients", 1)):
                words = (python, "-m", "fedjob_client", "--port=0", f"--server-url=http://{address}")
                members.enter_context(started(*words, cwd=folder, **path))
        for each in [file.with_name("first.yaml"), file] if file.name == "second.yaml" else [file]:
            words = ("-m", "fedjob", "run", each, "-o", "json", *options)
            done = fedjob(*words, cwd=folder, program=str(python), timeout=600, **path)
            assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])["status"]


def _mnist(folder):
    folder.mkdir()
    for part, count in (("train", 600), ("t10k", 50)):
        labels = np.arange(count) % 10
        images = (np.arange(784) * (labels[:, None] + 1) + np.arange(count)[:, None]) % 251
        for name, head, values in (
            ("images-idx3", struct.pack(">4i", 2051, count, 28, 28), images),
            ("labels-idx1", struct.pack(">2i", 2049, count), labels),
        ):
            (folder / f"{part}-{name}-ubyte").write_bytes(head + values.astype(np.uint8).tobytes())
    return folder


def _cifar10(folder):
    folder.mkdir()
    records = (np.arange(3073) * np.arange(1, 101)[:, None] % 251).astype(np.uint8)
    records[:, 0] = np.arange(100) % 10
    (folder / "test_batch.bin").write_bytes(records.tobytes() * 100)
    for number in range(1, 6):
        (folder / f"data_batch_{number}.bin").hardlink_to(folder / "test_batch.bin")
    return folder
