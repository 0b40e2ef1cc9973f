"""Convert a Flower app to a manifest, which runs without its `ServerApp`.

This is the work of ``fedjob init --flower``. The app runs until it starts its strategy. That strategy is translated to
one of fedjob's, and asked for the messages of each round, which give the clients' settings. *Limits* are the features
that a manifest cannot express; they refuse the app, unless the user chooses to do without them.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from flwr.app import ArrayRecord, ConfigRecord, Context, Message, RecordDict
from flwr.common import ndarrays_to_parameters

from fedjob_client.errors import TrainerError
from fedjob_client.flower._arrays import arrays_in
from fedjob_client.flower._legacy import messages_of
from fedjob_client.flower._limits import later_stages, message_limits, metric_limits, schedule_limits, value_limits
from fedjob_client.flower._nodes import Nodes, Refused, is_flowers, sampled_like_jobs, without_waiting
from fedjob_client.flower._project import Project, read_project
from fedjob_client.flower._settings import changes_of, settings_of
from fedjob_client.flower._strategies import translate
from fedjob_client.flower._takeover import SUPERNODES, Start, load_app, start

MAX_ROUNDS: Final = 1000
"""The settings of at most so many rounds are read."""


def job_of(
    folder: Path, run_config: Sequence[str], clients: int | None = None, *, substitute: bool = False
) -> dict[str, Any]:
    """Convert a Flower app to the name, spec and notes of a job.

    Args:
        folder: Directory with its `pyproject.toml`.
        run_config: Overrides as for `flwr run --run-config`.
        clients: Number of clients, instead of the app's.
        substitute: Leave out what a manifest cannot do, with a note.

    Raises:
        TrainerError: The app is not supported.
    """
    project = read_project(folder, run_config)
    clients = clients or project.supernodes or SUPERNODES
    limits: list[str] = []
    # Whether the app would start further strategies is read from its call stack at the first start.
    started = start(project.apps["serverapp"], project.config, clients, look=lambda: limits.extend(later_stages()))
    translation = translate(started, clients, substitute=substitute, initial=lambda: _from_client(project, clients))
    limits += metric_limits(started.strategy)
    settings: dict[str, list[dict[str, Any]]] = {"train": [], "evaluate": []}
    counts: dict[str, list[int]] = {"train": [], "evaluate": []}
    for number, kind, messages in _sent(started, Nodes(clients)):
        limits += message_limits(started, number, kind, messages, clients)
        settings[kind].append(settings_of(messages[0]) if messages else {})
        counts[kind].append(len(messages))
    first_round_clients = counts["train"][0] if counts["train"] else 0
    if not first_round_clients:
        raise TrainerError("the strategy trains no client in round 1, so the app has no manifest; use fedjob run DIR")
    limits += schedule_limits(settings["train"], counts["train"], started.rounds)
    limits = list(dict.fromkeys(limits))
    if values := list(value_limits(started, [*settings["train"], *settings["evaluate"]])):
        raise TrainerError(f"a manifest cannot have {'; '.join(values)}; run the folder of the app with fedjob run")
    if limits and not substitute:
        raise TrainerError(
            f"a manifest runs without the ServerApp, so it cannot have {'; '.join(limits)}. Run the folder of the app "
            "with fedjob run, or do without this with --replace-aggregation"
        )
    records = [
        getattr(started.strategy, "arrayrecord_key", "arrays"),
        getattr(started.strategy, "configrecord_key", "config"),
    ]
    spec = project.spec_of(
        started,
        translation,
        clients,
        changes=changes_of(settings["train"]),
        evaluate=next((round_settings for round_settings in settings["evaluate"] if round_settings), None),
        evaluateChanges=changes_of(settings["evaluate"]),
        records=None if records == ["arrays", "config"] else records,
    )
    if settings["train"][0]:
        spec["training"] = {"parameters": settings["train"][0]}
    if first_round_clients < clients:
        # A percentage also fits other numbers of clients, but is too coarse for more than 100.
        percentage = f"{100 * first_round_clients // clients}%"
        spec["roundPolicy"] = {"clientsPerRound": percentage if clients <= 100 else first_round_clients}
    evaluates = any(counts["evaluate"])
    modes = {"Evaluator": started.evaluate_fn, "Clients": evaluates}
    spec["evaluation"] = {"modes": [mode for mode, is_used in modes.items() if is_used]}
    notes = [*translation.warnings, *(f"the job runs without {limit}" for limit in limits)]
    is_legacy = bool(started.server)
    if is_legacy and not started.evaluate_fn and not is_flowers(type(started.strategy).evaluate):
        notes.append(f"{type(started.strategy).__name__}.evaluate does not run, since the strategy has no evaluate_fn")
    if evaluates and min(counts["evaluate"]) < clients:
        notes.append(f"all {clients} clients evaluate each round, not only those that the strategy samples")
    return {"name": project.name, "spec": spec, "notes": notes}


def _from_client(project: Project, clients: int) -> ArrayRecord:
    """Return the initial model of a legacy app whose strategy has none."""
    content = RecordDict({"getparametersins.config": ConfigRecord()})
    message = Message(content, dst_node_id=1, message_type="get_parameters")
    node_config = {"partition-id": 0, "num-partitions": clients}
    context = Context(run_id=0, node_id=1, node_config=node_config, state=RecordDict(), run_config=dict(project.config))
    return arrays_in(load_app(project.apps["clientapp"])(message, context).content)


def _sent(started: Start, nodes: Nodes) -> Iterator[tuple[int, str, list[Message]]]:
    """Yield round, kind and messages of each training and evaluation, as if the model stayed the same."""
    strategy = started.strategy
    configs = {
        "train": ConfigRecord(dict(started.train_config)),
        "evaluate": ConfigRecord(dict(started.evaluate_config)),
    }
    parameters = ndarrays_to_parameters(started.arrays.to_numpy_ndarrays() if started.server and started.arrays else [])
    nodes.deliver = nodes.own_messages  # refuses a strategy that sends messages while it configures a round
    for number in range(1, min(started.rounds, MAX_ROUNDS) + 1):
        for kind, config in configs.items():
            try:
                with without_waiting(nodes), sampled_like_jobs(seed=0, number=number):
                    if started.server:
                        configure = strategy.configure_fit if kind == "train" else strategy.configure_evaluate
                        instructions = configure(number, parameters, started.server.client_manager())
                        messages = messages_of(kind, instructions or [], number)
                    else:
                        messages = list(getattr(strategy, f"configure_{kind}")(number, started.arrays, config, nodes))
            except Refused as refusal:
                raise TrainerError(str(refusal)) from None
            yield number, kind, messages
