"""The small and the large inputs, written into the current folder."""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from bench.features.timing import daemon, run, until
from bench.harness.children import free_port
from fedjob_protocol._user_code.sources import GitSource

SITES: Final = ("north", "south", "west")
ROUNDS: Final = 3
MASKED: Final[dict[str, Any]] = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}
VARIANTS: Final[dict[str, dict[str, Any]]] = {
    "int4": {"training": {"updateType": "Int4"}},
    "masked-int2": {"training": {"updateType": "Int2"}, **MASKED},
    "round-0": {"evaluation": {"modes": ["Clients"], "initialModel": True}},
    "kept": {"aggregator": {"storage": {"keepEveryRounds": 1}}},
}
"""What each job adds to the plain one."""
SMALL_REQUIREMENTS: Final = ("einops",)
LARGE_REQUIREMENTS: Final = ("transformers", "jax", "opencv-python-headless", "sympy", "nvidia-cufft-cu12")
SMALL_IMPORTS: Final = "import einops"
LARGE_IMPORTS: Final = "import cv2, jax.numpy, sympy; from transformers import AutoTokenizer"
_MODULE: Final = "".join(f"def scaled_{number}(value):\n    return {number} * value\n" for number in range(60))


def group(*, is_large: bool, rate: int = 1) -> dict[str, Any]:
    """Return three clients with a model of 10,000 or 15 million parameters."""
    tensors, width = (60, 500) if is_large else (4, 50)
    arguments = [str(tensors), str(width), str(rate)]
    return {"name": "clients", "replicas": len(SITES), "trainer": "train.py", "args": arguments}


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


@contextmanager
def repository(host: str = "127.0.0.1", *, is_large: bool) -> Iterator[GitSource]:
    """Serve a commit of the script, 10 or 3,000 modules and requirements at an address of this machine."""
    folder = Path("repository")
    for number in range(3000 if is_large else 10):
        module = folder / f"part{number // 50}" / f"module{number}.py"
        module.parent.mkdir(parents=True, exist_ok=True)
        module.write_text(f"NUMBER = {number}\n{_MODULE}")
    shutil.copy("code/train.py", folder)
    (folder / "requirements.txt").write_text("\n".join(LARGE_REQUIREMENTS if is_large else SMALL_REQUIREMENTS))
    git = ["git", "-C", "repository", "-c", "user.name=bench", "-c", "user.email=bench@fedjob.invalid"]
    for arguments in (["init"], ["add", "."], ["commit", "--message=Train"]):
        run([*git, *arguments])
    commit = run([*git, "rev-parse", "HEAD"]).strip()
    port = free_port()
    program = Path(run(["git", "--exec-path"]).strip(), "git-daemon")
    options = [f"--listen={host}", f"--port={port}", f"--base-path={Path.cwd()}", "--export-all", "--verbose"]
    with daemon("git", [program, *options]):
        until(lambda: "Ready" in Path("git.log").read_text())
        yield GitSource(url=f"git://{host}:{port}/repository", commit=commit)
