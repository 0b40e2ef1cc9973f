"""Translate a Flower app into a manifest and a Dockerfile, for ``fedjob init --flower`` and the checks of an app.

An *app* is a folder with a ``pyproject.toml``. A child process starts its ``ServerApp`` to learn its strategy and
settings. The parts that a manifest cannot express are listed in an annotation, and shown as warnings.
"""

import json
import re
import shlex
import tomllib
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import yaml

from fedjob._errors import FedjobError, UsageError
from fedjob._local.processes import run_module
from fedjob._observer import observer
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND
from fedjob_protocol._codes.routes import __version__

FLOWER_TRAINER: Final = "fedjob_client.flower:App"
"""Trainer of every Flower app; it has no method predict."""
LEFT_OUT_ANNOTATION: Final = "fedjob.dev/left-out"
"""Parts of a Flower app that its manifest does not have, one per line."""
WITHOUT_SERVER: Final = (
    "with a manifest, the ServerApp's code after start does not run, and evaluate_fn runs in the evaluator, from round "
    "1 on; fedjob model pull saves the model, and fedjob rounds shows the metrics"
)
_FLOWER_COMMENT: Final = """\
# A Flower app. Run it on this machine with: fedjob run FILE. For a cluster: build the image with the Dockerfile in
# this folder, push it to your registry, replace {image} below with its name, then run kubectl apply -f FILE.
# training.parameters is what the ServerApp sends to clients, model.parameters.config is context.run_config.
# The ServerApp's code after start does not run: `fedjob model pull` saves the model, `fedjob rounds` shows the metrics.
"""
_DOCKERFILE: Final = """\
# The client image with this Flower app and its dependencies: docker build --tag {image} .
# `make images` in a clone of fedjob builds the base; --build-arg BASE=… selects another one.
ARG BASE=fedjob.invalid/client:{version}
FROM ${{BASE}}
USER root
RUN pip install --no-cache-dir {needs}
USER 10001:10001
"""


def app_document(
    folder: Path, run_config: Sequence[str] = (), clients: int | None = None, *, substitute: bool = False
) -> dict[str, Any]:
    """Return the manifest of a Flower app.

    Args:
        folder: Folder with the app's ``pyproject.toml``.
        run_config: Overrides of its settings, as for `flwr run --run-config`.
        clients: Number of clients, instead of the app's.
        substitute: Leave out what a manifest cannot do.

    Raises:
        FedjobError: If there is no app, or it cannot be run.
    """
    check_app(folder)
    observer().notify(f"reading the Flower app in {folder}")
    options = []
    if clients:
        options.append(f"--clients={clients}")
    if substitute:
        options.append("--replace-aggregation")
    process = run_module("fedjob_client.flower", *options, *run_config, folder=folder, task="starting the ServerApp")
    if process.returncode != 0:
        raise app_error(folder, process.stderr)
    app = json.loads(process.stdout)
    document = document_of(app["name"], app["spec"])
    if app["notes"]:
        document["metadata"]["annotations"] = {LEFT_OUT_ANNOTATION: "\n".join(app["notes"])}
    return document


def check_app(folder: Path) -> None:
    """Raise `FedjobError` if a folder has no app, or Flower is not installed."""
    if not (folder / "pyproject.toml").is_file():
        message = "has no pyproject.toml; use a manifest, or the folder of a Flower app"
        raise UsageError(f"{folder} {message}")
    if find_spec("flwr") is None:
        raise app_error(folder, "No module named 'flwr'")


def app_error(folder: Path, message: str) -> FedjobError:
    """Return the error for a Flower app that cannot start."""
    if missing := re.search(r"No module named '(\w+)", message):
        module = missing[1]
        is_part_of_app = (folder / module).is_dir() or (folder / f"{module}.py").is_file()
        if not is_part_of_app:
            message += f"; install the app with fedjob: pip install -e {folder}"
    return UsageError(f"Flower app {folder}: {message}")


def document_of(project: str, spec: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest that is named after a Python project."""
    hyphenated = re.sub(r"[^a-z0-9]+", "-", project.lower()).strip("-")
    name = hyphenated[:40].strip("-")  # the limit for a job's name
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def app_files(folder: Path, document: dict[str, Any]) -> tuple[str, str]:
    """Return the texts of a Flower app's manifest and Dockerfile."""
    placeholder = f"registry.example.org/{document['metadata']['name']}:1"
    image = document["spec"]["clientGroups"][0].setdefault("image", placeholder)
    manifest = yaml.safe_dump(document, default_flow_style=None, sort_keys=False, width=120)
    return _FLOWER_COMMENT.format(image=image) + manifest, _dockerfile(folder, image)


def _dockerfile(folder: Path, image: str) -> str:
    project = tomllib.loads((folder / "pyproject.toml").read_text(encoding="utf-8"))
    dependencies = project["project"].get("dependencies", ["flwr"])
    without_flower_extras = [re.sub(r"^flwr\[[^]]*\]", "flwr", dependency) for dependency in dependencies]
    text = _DOCKERFILE.format(image=image, needs=shlex.join(without_flower_extras), version=__version__)
    components = project["tool"]["flwr"]["app"]["components"].values()
    # A component such as "my_app.client:app" needs the package or module my_app.
    top_modules = {re.split("[.:]", reference)[0] for reference in components}
    for name in sorted(top_modules):
        if (folder / name).is_dir():
            text += f"COPY {name}/ /opt/trainer/{name}/\n"
        else:
            text += f"COPY {name}.py /opt/trainer/\n"
    return text


def left_out(annotations: Mapping[str, str]) -> list[str]:
    """Return the parts of a Flower app that its manifest does not run."""
    return [WITHOUT_SERVER, *annotations.get(LEFT_OUT_ANNOTATION, "").splitlines()]
