"""The small and the large inputs, written into the current folder."""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import numpy as np

from bench import ROOT
from bench.features.timing import daemon, run, until
from bench.harness.children import free_port
from fedjob_protocol._user_code.sources import GitSource

SITES: Final = ("north", "south", "west")
ROUNDS: Final = 3
MASKED: Final[dict[str, Any]] = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}
VARIANTS: Final[dict[str, dict[str, Any]]] = {
    "int8": {"training": {"updateType": "Int8"}},
    "int4": {"training": {"updateType": "Int4"}},
    "masked": MASKED,
    "masked-int2": {"training": {"updateType": "Int2"}, **MASKED},
    "round-0": {"evaluation": {"modes": ["Clients"], "initialModel": True}},
    "kept": {"aggregator": {"storage": {"keepEveryRounds": 1}}},
}
"""What each job adds to the plain one."""
SMALL_REQUIREMENTS: Final = ("einops",)
LARGE_REQUIREMENTS: Final = ("transformers", "jax", "opencv-python-headless", "sympy", "nvidia-cufft-cu12")
SMALL_IMPORTS: Final = "import einops"
LARGE_IMPORTS: Final = "import cv2, jax.numpy, sympy; from transformers import AutoTokenizer"
_PROJECT: Final = "[project]\nname = {!r}\nversion = '1'\ndependencies = {}\n"
_MODULE: Final = "".join(f"def scaled_{number}(value):\n    return {number} * value\n" for number in range(60))


def group(*, is_large: bool, rate: str = "1") -> dict[str, Any]:
    """Return three clients with a model of 10,000 or 15 million parameters."""
    tensors, width = (60, 500) if is_large else (4, 50)
    arguments = [str(tensors), str(width), rate]
    return {"name": "clients", "replicas": len(SITES), "trainer": "train.py", "args": arguments}


def sharded_group(*, is_large: bool) -> dict[str, Any]:
    """Write the sharded example, and return a client with 0.1 million parameters on two nodes, or 57 on four."""
    nodes, width = (4, 1536) if is_large else (2, 64)
    shutil.copy(ROOT / "examples/08-sharded/train.py", "code")
    arguments = [f"--width={width}", "--steps=1"]
    return {"name": "lab", "replicas": 1, "trainer": "train.py", "args": arguments, "nodes": nodes}


def perceptrons(*, is_large: bool) -> Iterator[tuple[str, dict[str, Any], dict[str, Any]]]:
    """Yield the name, group and fields for a built-in model of 5,000 or 15 million parameters, with two strategies."""
    model = {"name": "mlp", "parameters": {"hiddenSizes": [3800, 3800] if is_large else [64]}}
    fields = {"model": model, "data": {"name": "digits", "partition": {"scheme": "IID"}}, "training": {"localSteps": 1}}
    for strategy in ("FedAvg", "Scaffold"):
        yield strategy.lower(), {"name": "clients", "replicas": len(SITES)}, fields | {"strategy": {"name": strategy}}


def manifest(name: str, clients: dict[str, Any], **fields: Any) -> str:
    """Write a job with one group into the folder of the code, and return its path."""
    spec = {"rounds": ROUNDS, "model": {"name": "own"}, "evaluation": {"modes": ["Clients"]}, "clientGroups": [clients]}
    job = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": name}}
    path = Path("code", f"{name}.yaml")
    path.write_text(json.dumps({**job, "spec": spec | fields}))
    return str(path)


def write_code() -> None:
    """Write the folder ``code``, with the script."""
    Path("code").mkdir()
    shutil.copy(Path(__file__).with_name("adding_script.py"), "code/train.py")


def write_rows(site: str) -> Path:
    """Write the data that a site offers."""
    inputs = np.random.default_rng(SITES.index(site)).normal(size=(2, 200, 2))
    labels = np.arange(200) % 2
    np.savez(f"{site}.npz", x_train=inputs[0], y_train=labels, x_test=inputs[1], y_test=labels)
    return Path(f"{site}.npz")


@contextmanager
def repository(host: str = "127.0.0.1", *, is_large: bool) -> Iterator[GitSource]:
    """Serve a commit of the script and 10 or 3,000 modules at an address of this machine.

    Its ``pyproject.toml`` has the packages of its ``requirements.txt``, and a library from a second repository.
    """
    port = free_port()
    url = f"git://{host}:{port}"
    requirements = LARGE_REQUIREMENTS if is_large else SMALL_REQUIREMENTS
    _commit("library", {"pyproject.toml": _PROJECT.format("library", []), "library.py": _MODULE})
    numbers = range(3000 if is_large else 10)
    files = {f"part{number // 50}/module{number}.py": f"NUMBER = {number}\n{_MODULE}" for number in numbers}
    files["train.py"] = Path("code/train.py").read_text()
    files["requirements.txt"] = "\n".join(requirements)
    files["pyproject.toml"] = _PROJECT.format("training", [*requirements, f"library @ git+{url}/library"])
    commit = _commit("repository", files)
    program = Path(run(["git", "--exec-path"]).strip(), "git-daemon")
    options = [f"--listen={host}", f"--port={port}", f"--base-path={Path.cwd()}", "--export-all", "--verbose"]
    with daemon("git", [program, *options]):
        until(lambda: "Ready" in Path("git.log").read_text())
        yield GitSource(url=f"{url}/repository", commit=commit)


def _commit(folder: str, files: dict[str, str]) -> str:
    for name, text in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(text)
    git = ["git", "-C", folder, "-c", "user.name=bench", "-c", "user.email=bench@fedjob.invalid"]
    for arguments in (["init"], ["add", "."], ["commit", "--message=Train"]):
        run([*git, *arguments])
    return run([*git, "rev-parse", "HEAD"]).strip()
