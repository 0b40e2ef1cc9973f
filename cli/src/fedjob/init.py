"""``fedjob init``: write a manifest, from a template or from a Flower app."""

import json
import re
import shlex
import sys
import tomllib
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import yaml

from fedjob import EXIT_USAGE, CommandError, answer, say
from fedjob._flower.overrides import clients_in
from fedjob.child import run_module
from fedjob.manifest import apply_overrides, check_document
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND
from fedjob_protocol.builtin import DATA_SETS, MODELS
from fedjob_protocol.routes import __version__

FLOWER_TRAINER: Final = "fedjob_client.flower:App"
"""Trainer of every Flower app; it has no method predict."""
LEFT_OUT_ANNOTATION: Final = "fedjob.dev/left-out"
"""Parts of a Flower app that its manifest does not have, one per line."""
WITHOUT_SERVER: Final = (
    "with a manifest, the ServerApp's code after start does not run, and evaluate_fn runs in the evaluator, from round "
    "1 on; fedjob model pull saves the model, and fedjob rounds shows the metrics"
)

TEMPLATE: Final = f"""\
# A federated training job. Run it on this machine with `fedjob run FILE`, check it with `fedjob validate FILE`, or
# submit it to a cluster with `kubectl apply -f FILE`. Optional fields are commented out: remove "# " to use them.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata:
  name: my-job                  # lower-case letters, digits and dashes; at most 40 characters
spec:
  rounds: 20
  seed: 0                       # the same seed gives the same model

  model:
    name: mlp                   # built in: {", ".join(MODELS)}; any name with your own trainer
    parameters: {{hiddenSizes: [64]}}
    # initFrom: {{file: start.safetensors}}

  data:
    name: digits                # built in: {", ".join(DATA_SETS)}
    # path: /data/mnist         # for data sets that are read from files
    partition:                  # how to divide the data among the clients; by default each uses all the data it finds
      scheme: Dirichlet         # IID, Dirichlet, Shards, ByLabel, QuantitySkew
      alpha: 0.5                # smaller values make the clients more different
    # maxTrainSamples: 1000

  training:                     # for each client in each round
    epochs: 5
    batchSize: 32
    learningRate: 0.1
    # optimizer: {{name: SGD, parameters: {{momentum: 0.9}}}}

  # strategy: {{name: FedAdam, parameters: {{clipNorm: 10}}}}   # how to aggregate the updates; default: FedAvg

  roundPolicy:
    # clientsPerRound: 50%      # a number or a percentage; default: all clients
    # overSelect: 1             # with clientsPerRound: select one more, in case one is slow
    # minReports: 2             # updates that are enough at the deadline; default: clientsPerRound
    deadlineSeconds: 300
    maxAttempts: 3
    onQuorumLoss: Wait          # or Fail

  clientGroups:
  - name: clients
    replicas: 5
    # trainer: my_package.client:MyTrainer    # your own model, imported from the folder of this file
    # data: {{path: /data/hospital-a}}          # instead of spec.data

  evaluation:
    periodRounds: 1             # evaluate after every round, on held-out data
    # modes: []                 # no evaluation; remove the objective, too

  objective: {{metric: accuracy, mode: Max}}    # selects the best model
  # stop: {{target: 0.97, patienceRounds: 5}}   # stop before the last round
  # activeDeadlineSeconds: 3600
"""  # noqa: S608 - not SQL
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


def init(file: Path | None, flower: Path | None, overrides: Sequence[str] = (), *, substitute: bool = False) -> None:
    """Write a manifest; existing files are never replaced.

    Args:
        file: The manifest; ``None`` means ``job.yaml``.
        flower: Folder of a Flower app, which gets a manifest and a Dockerfile; ``None`` writes the template.
        overrides: Changes of the app's manifest.
        substitute: Leave out what the app's manifest cannot do.

    Raises:
        CommandError: If a file exists or cannot be written, or the Flower app cannot be read.
    """
    file = file or (flower or Path()) / "job.yaml"
    files = {file: TEMPLATE}
    if flower is not None:
        document = app_document(flower, clients=clients_in(overrides), substitute=substitute)
        check_document(document, overrides)
        left_out = document["metadata"].get("annotations", {}).get(LEFT_OUT_ANNOTATION, "")
        for line in [WITHOUT_SERVER, *left_out.splitlines()]:
            say(f"warning: {line}", stream=sys.stderr)
        files[file], dockerfile = app_files(flower, apply_overrides(document, overrides))
        if (flower / "Dockerfile").exists():
            say(f"kept {flower / 'Dockerfile'}")
        else:
            files[flower / "Dockerfile"] = dockerfile
    for path, text in files.items():
        try:
            with path.open("x", encoding="utf-8") as stream:
                stream.write(text)
        except FileExistsError:
            raise CommandError(f"{path} already exists; use another file, or remove it", exit_code=EXIT_USAGE) from None
        except OSError as error:
            raise CommandError(f"{path}: {error.strerror or error}") from error
        say(f"wrote {path}")
    say(f"run it with: fedjob run {file}")
    answer({"files": [str(path) for path in files]})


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
        CommandError: If there is no app, or it cannot be run.
    """
    check_app(folder)
    say(f"reading the Flower app in {folder}", stream=sys.stderr)
    options = [*([f"--clients={clients}"] if clients else []), *(["--replace-aggregation"] if substitute else [])]
    done = run_module("fedjob_client.flower", *options, *run_config, folder=folder, task="starting the ServerApp")
    if done.returncode != 0:
        raise app_error(folder, done.stderr)
    found = json.loads(done.stdout)
    document = document_of(found["name"], found["spec"])
    if found["notes"]:
        document["metadata"]["annotations"] = {LEFT_OUT_ANNOTATION: "\n".join(found["notes"])}
    return document


def check_app(folder: Path) -> None:
    """Raise `CommandError` if a folder has no app, or Flower is not installed."""
    if not (folder / "pyproject.toml").is_file():
        message = "has no pyproject.toml; use a manifest, or the folder of a Flower app"
        raise CommandError(f"{folder} {message}", exit_code=EXIT_USAGE)
    if find_spec("flwr") is None:
        raise app_error(folder, "No module named 'flwr'")


def app_error(folder: Path, message: str) -> CommandError:
    """Return the error for a Flower app that cannot start."""
    missing = re.search(r"No module named '(\w+)", message)
    is_here = missing and ((folder / missing[1]).is_dir() or (folder / f"{missing[1]}.py").is_file())
    hint = f"; install the app with fedjob: pip install -e {folder}" if missing and not is_here else ""
    return CommandError(f"Flower app {folder}: {message}{hint}", exit_code=EXIT_USAGE)


def document_of(project: str, spec: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest that is named after a Python project."""
    name = re.sub(r"[^a-z0-9]+", "-", project.lower()).strip("-")[:40].strip("-")
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def app_files(folder: Path, document: dict[str, Any]) -> tuple[str, str]:
    """Return the texts of a Flower app's manifest and Dockerfile."""
    image = f"registry.example.org/{document['metadata']['name']}:1"
    image = document["spec"]["clientGroups"][0].setdefault("image", image)
    project = tomllib.loads((folder / "pyproject.toml").read_text(encoding="utf-8"))
    needs = [re.sub(r"^flwr\[[^]]*\]", "flwr", need) for need in project["project"].get("dependencies", ["flwr"])]
    apps = project["tool"]["flwr"]["app"]["components"].values()
    copies = "".join(
        f"COPY {name}/ /opt/trainer/{name}/\n" if (folder / name).is_dir() else f"COPY {name}.py /opt/trainer/\n"
        for name in sorted({re.split("[.:]", reference)[0] for reference in apps})
    )
    manifest = yaml.safe_dump(document, default_flow_style=None, sort_keys=False, width=120)
    dockerfile = _DOCKERFILE.format(image=image, needs=shlex.join(needs), version=__version__)
    return _FLOWER_COMMENT.format(image=image) + manifest, dockerfile + copies
