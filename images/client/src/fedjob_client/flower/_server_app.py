"""The process in which `fedjob run` runs the `ServerApp` of the current directory.

It is a `Child`, whose arguments are overrides of the run config. It sends requests as JSON, and waits for the
answer to each; `fedjob._flower` describes them.

The Flower app runs unchanged from start to end. For each stage, this process asks for a job that does the rounds.
"""

import json
import logging
import signal
import sys
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any

import flwr

from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import explained, raised_by_user
from fedjob_client.flower._legacy import send_in_batches
from fedjob_client.flower._nodes import Nodes, Refused
from fedjob_client.flower._project import read_project
from fedjob_client.flower._stage import Stages
from fedjob_client.flower._takeover import load_app, run_server
from fedjob_protocol._runtime.child import link_to_parent
from fedjob_protocol._runtime.link import LinkError


def serve(ask: Callable[..., Any], run_config: Sequence[str]) -> None:
    """Run the app from start to end. ``ask`` sends a request to ``fedjob run``, and returns the answer."""
    project = read_project(Path.cwd(), run_config)
    settings = ask("project", name=project.name, spec=project.spec(), names_clients=project.supernodes is not None)
    send_in_batches()  # makes a server of Flower's older API send all messages of a round at once
    # Import and seed in the same order as a client of a manifest does, so that both create the same initial model.
    for library in settings["libraries"]:
        with suppress(ImportError):
            import_module(library)
    seed_everything(settings["seed"])
    for app in ("clientapp", "serverapp"):
        load_app(project.apps[app])
    seed_everything(settings["init_seed"])
    stages = Stages(
        project=project,
        nodes=Nodes(settings["clients"]),
        ask=ask,
        folder=Path(settings["folder"]),
        seed=settings["seed"],
        rounds=settings["rounds"],
        substitute=settings["substitute"],
    )
    try:
        run_server(project.apps["serverapp"], project.config, stages.nodes, stages.run)
    except SystemExit as error:
        if error.code:
            raise
    stages.close()


def _is_shown(record: logging.LogRecord) -> bool:
    """Leave out Flower's account of the rounds, which `fedjob run` gives. Apps use the same logger."""
    if record.levelno > logging.WARNING:
        return True
    flower_folder = Path(flwr.__file__).parent
    return not Path(record.pathname).is_relative_to(flower_folder)


def main() -> None:
    """Run the app, and report how it ended."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    link = link_to_parent()
    run_config = sys.argv[1:]
    del sys.argv[1:]  # the app may parse them
    sys.path.insert(0, str(Path.cwd()))
    logging.getLogger("flwr").addFilter(_is_shown)

    def ask(kind: str, **fields: Any) -> Any:
        try:
            link.send(json.dumps({"kind": kind, **fields}).encode())
            return json.loads(link.receive())
        except LinkError:  # fedjob run has ended, so stop as after Ctrl+C
            raise KeyboardInterrupt from None

    with suppress(KeyboardInterrupt):
        try:
            serve(ask, run_config)
        except Refused as refusal:
            ask("error", message=str(refusal), traceback="")
        except (Exception, SystemExit) as error:  # noqa: BLE001 - an app may raise anything
            ask("error", message=explained(error), traceback=traceback.format_exc() if raised_by_user(error) else "")
        else:
            ask("end")


if __name__ == "__main__":
    main()
