"""``fedjob try``: call a trainer once in the terminal, with full tracebacks and working breakpoints.

After that trial, it looks for a *leak*: state that the trainer passes from one client to the next on a host. `Orders`
trains two clients in both orders for that.
"""

import json
import os
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from fedjob_client._checks.leaks import Verdict, judge, unknown
from fedjob_client._checks.orders import Orders, UnfinishedError
from fedjob_client._files.folders import import_path_in_copy, in_copy, trial_folder
from fedjob_client.errors import (
    ArchitectureError,
    ClientError,
    DataError,
    SettingsError,
    StateError,
    TrainerError,
    UnscaledError,
    explained,
    input_hint,
)
from fedjob_client.settings import IDENTITY_VARIABLES, prepare_environment, read_config
from fedjob_protocol._messages.trial import LeakCheck, TrialOptions
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.long_variables import long_variable
from fedjob_protocol._runtime.process import log_to_stderr
from fedjob_protocol._user_code.workspace import Workspace, with_users_paths
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig

if TYPE_CHECKING:
    from fedjob_client._checks.trial_steps import Trial

MISSING_MODULE: Final = 3
"""Exit code if a module that the trainer imports is not installed."""
MAX_OPTIONAL_SECONDS: Final = 5.0
"""A job without hosts is checked for leaks only if a training is this short, since the check takes two more."""
CHECK_SECONDS: Final = 120.0
"""Time for two clients in one process, on top of ten times that of the trial."""
SET_ORDER: Final = (
    "the update depends on the order of a set, or on hash(); a job fixes PYTHONHASHSEED, but a client with other "
    "values or another Python gets another order: use sorted()"
)


def main() -> None:
    """Call a trainer, or only import it: ``json|text HYPERPARAMETERS OPTIONS`` or ``import TRAINER``.

    Hyperparameters and options are the names of environment variables that hold JSON. An import reads its
    `Workspace` from standard input.
    """
    log_to_stderr("warning")
    prepare_environment(os.environ)
    config = read_config(os.environ)
    match sys.argv[1:]:
        case ["import", trainer]:
            workspace = Workspace(**json.load(sys.stdin))
            with trial_folder(workspace=workspace):
                code = _import(trainer, import_path_in_copy(workspace.import_path))
            sys.exit(code)
        case ["text", training, options] if config:
            _try(config, *_read(training, options))
        case ["json", training, options] if config:
            with redirect_stdout(sys.stderr):
                result = _try(config, *_read(training, options))
            print(json.dumps(result))
        case _:
            sys.exit("start this program with: fedjob try FILE")


def _read(training: str, options: str) -> tuple[TrainingConfig, TrialOptions]:
    read = partial(long_variable, os.environ)
    return TrainingConfig.model_validate_json(read(training)), TrialOptions.model_validate_json(read(options))


def _import(trainer: str, folder: str) -> int:
    from fedjob_client._scripts.trainer import check_syntax  # noqa: PLC0415
    from fedjob_client.trainer import load_trainer  # noqa: PLC0415

    first_client = ("0", "clients-0", "clients")  # index, name and group, which a trainer may read at its import
    for name, value in zip(IDENTITY_VARIABLES, first_client, strict=True):
        os.environ.setdefault(name, value)
    try:
        if is_script(trainer):
            check_syntax(trainer, folder)
        else:
            load_trainer(trainer, folder)
    except TrainerError as error:
        print(explained(error), file=sys.stderr)
        return MISSING_MODULE if isinstance(error.__cause__, ModuleNotFoundError) else 1
    return 0


def _try(config: ClientConfig, training: TrainingConfig, options: TrialOptions) -> dict[str, Any]:
    """Call the trainer, and then check it for leaks. Exit if it has one that would change the job's model."""
    check = None if is_script(config.trainer) else options.leaks  # a script has a process of its own
    began = time.monotonic()
    orders = Orders(check.libraries) if check else None
    with trial_folder(config, *filter(None, [options.evaluator])), _showing_users_files():
        from fedjob_client._checks.trial_steps import run_steps  # noqa: PLC0415 - NumPy reads its threads at import

        moved = {name: in_copy(other) for name in ("evaluator", "host") if (other := getattr(options, name))}
        trial = run_steps(in_copy(config), training, options.model_copy(update=moved))
    results = trial.results
    has_trained = bool(trial.base)
    if check and orders and has_trained and (warning := _check_leaks(orders, check, trial, began)):
        results["warning"] = warning
    if results.get("constants") and options.neighbour:
        from fedjob_client._checks.script_model import check_buffers  # noqa: PLC0415 - imports NumPy

        with trial_folder(options.neighbour):
            check_buffers(in_copy(options.neighbour), trial.base, training)
    if "warning" in results:
        print(f"warning: {results['warning']}", file=sys.stderr)
    return results


@contextmanager
def _showing_users_files() -> Iterator[None]:
    """Write an error's traceback while the copy with its lines exists."""
    try:
        yield
    except Exception as error:
        if hint := input_hint(error):
            error.add_note(hint.strip())
        text = with_users_paths(traceback.format_exc())
        sys.excepthook = lambda *_: sys.stderr.write(text)
        raise


def _check_leaks(orders: Orders, check: LeakCheck, trial: "Trial", began: float) -> str | None:
    """Add the verdict to the results, and return a warning if there is one."""
    results = trial.results
    warning = None
    has_hosts = check.packing is not None
    if trial.hosting_problem:
        verdict = Verdict("Leaks", trial.hosting_problem)
    elif not has_hosts and results["seconds"] > MAX_OPTIONAL_SECONDS:
        verdict = unknown("it takes two more trainings; set clientsPerPod above 1 to have it checked")
    else:
        verdict, warning = _compare(orders, check, trial, CHECK_SECONDS + 10 * (time.monotonic() - began))
    results["isolation"] = verdict.isolation
    if verdict.isolation == "Unknown":
        print(f"note: {verdict.text}")
    elif verdict.isolation == "Separate":
        print(f"isolation: {verdict.text}")
    elif has_hosts:
        sys.stdout.flush()
        sys.exit(f"fedjob: {verdict.text}; or set clientsPerPod: 1 ({check.packing})")
    else:
        warning = f"{verdict.text}; until then, keep clientsPerPod at 1"
    return warning


def _compare(orders: Orders, check: LeakCheck, trial: "Trial", seconds: float) -> tuple[Verdict, str | None]:
    """Train in further processes; return the verdict on leaks, and a warning about the hash seed."""
    from fedjob_client._checks.pair import Pair  # noqa: PLC0415 - imports NumPy

    trainings = dict(enumerate(check.trainings, start=check.host.index))
    with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
        pair = Pair(
            config=check.host, trainings=trainings, base=trial.base, preparation=trial.preparation, folder=Path(folder)
        )
        try:
            verdict = judge(str(check.host.trainer), partial(orders.train_both, pair, seconds))
            is_comparable = verdict.isolation == "Separate"
            differs = is_comparable and orders.depends_on_hash_seed(pair, trial.index, trial.update_digest, seconds)
        except UnfinishedError as error:
            return unknown(str(error)), None
    return verdict, SET_ORDER if differs else None


if __name__ == "__main__":
    try:
        main()
    except (ArchitectureError, DataError, SettingsError, StateError, UnscaledError) as error:
        sys.exit(f"fedjob: {error}")  # a traceback would only show our code
    except ClientError as error:
        tried = read_config(os.environ)
        is_our_finding = tried is not None and tried.stateless and error.__cause__ is None
        if not is_our_finding and (tried is None or not is_script(tried.trainer)):
            raise
        sys.exit(f"fedjob: {error}")  # the script's process has printed its own traceback
