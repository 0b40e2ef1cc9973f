"""``fedjob init``: write a manifest, from a template or from a Flower app."""

import json
import re
import shlex
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import yaml

from fedjob import EXIT_USAGE, CommandError, answer, say
from fedjob.child import run_module
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND
from fedjob_protocol.builtin import DATA_SETS, MODELS
from fedjob_protocol.routes import __version__

FLOWER_TRAINER: Final = "fedjob_client.flower:App"
"""Trainer of every Flower app; it has no method predict."""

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


def init(file: Path | None, flower: Path | None) -> None:
    """Write a manifest; existing files are never replaced.

    Args:
        file: The manifest; ``None`` means ``job.yaml``.
        flower: Folder of a Flower app, which gets a manifest and a Dockerfile; ``None`` writes the template.

    Raises:
        CommandError: If a file exists or cannot be written, or the Flower app cannot be read.
    """
    file = file or (flower or Path()) / "job.yaml"
    files = {file: TEMPLATE}
    if flower is not None:
        files[file], dockerfile = app_files(flower)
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


def app_document(folder: Path, run_config: Sequence[str] = ()) -> dict[str, Any]:
    """Return the manifest of a Flower app.

    Args:
        folder: Folder with the app's ``pyproject.toml``.
        run_config: Overrides of its settings, as for `flwr run --run-config`.

    Raises:
        CommandError: If there is no app, or it cannot be run.
    """
    if not (folder / "pyproject.toml").is_file():
        message = "has no pyproject.toml; use a manifest, or the folder of a Flower app"
        raise CommandError(f"{folder} {message}", exit_code=EXIT_USAGE)
    say(f"reading the Flower app in {folder}", stream=sys.stderr)
    done = run_module("fedjob_client.flower", *run_config, folder=folder, task="starting the ServerApp")
    if done.returncode != 0:
        missing = re.search(r"No module named '(\w+)", done.stderr)
        is_here = missing and ((folder / missing[1]).is_dir() or (folder / f"{missing[1]}.py").is_file())
        hint = f"; install the app with fedjob: pip install -e {folder}" if missing and not is_here else ""
        raise CommandError(f"Flower app {folder}: {done.stderr}{hint}", exit_code=EXIT_USAGE)
    found = json.loads(done.stdout)
    for note in found["notes"]:
        say(f"note: {note}", stream=sys.stderr)
    name = re.sub(r"[^a-z0-9]+", "-", found["name"].lower()).strip("-")[:40].strip("-")
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": found["spec"]}


def app_files(folder: Path) -> tuple[str, str]:
    """Return the texts of a Flower app's manifest and Dockerfile.

    Raises:
        CommandError: If there is no app, or it cannot be run.
    """
    document = app_document(folder)
    image = f"registry.example.org/{document['metadata']['name']}:1"
    document["spec"]["clientGroups"][0]["image"] = image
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
