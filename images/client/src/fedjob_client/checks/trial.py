"""``fedjob try``: call a trainer once in the terminal, with full tracebacks and working breakpoints."""

import json
import os
import re
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterator, Mapping
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from fedjob_client.checks.leaks import Verdict, judge, unknown
from fedjob_client.checks.orders import Orders, UnfinishedError
from fedjob_client.errors import ArchitectureError, DataError, SettingsError, TrainerError, explained
from fedjob_client.settings import Settings, prepare_environment, read_config
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.privacy.settings import PrivacyUnit, differential
from fedjob_protocol.process import log_to_stderr
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.trial import LeakCheck, TrialOptions

if TYPE_CHECKING:
    from fedjob_client._lifecycle.loaded import Loaded
    from fedjob_client.trainer import Params
    from fedjob_protocol.tables.preparation import Preparation

FATES: Final = {
    "shared": "in the job's model",
    "local": "each client keeps its own",
    "constant": "each client creates them",
    "unread": "counters without effect",
}
MAX_LISTED: Final = 20
MISSING_MODULE: Final = 3
"""Exit code if a module that the trainer imports is not installed."""
MAX_OPTIONAL_SECONDS: Final = 5.0
"""Longest training after which a job without hosts is checked for leaks, which takes two more."""
CHECK_SECONDS: Final = 120.0
"""Time for two clients in one process, on top of ten times that of the trial."""


def main() -> None:
    """Call a trainer, or only import it: ``json|text HYPERPARAMETERS OPTIONS`` or ``import TRAINER FOLDER``."""
    log_to_stderr("warning")
    prepare_environment(os.environ)
    config = read_config(os.environ)
    match sys.argv[1:]:
        case ["import", trainer, folder]:
            sys.exit(_import(trainer, folder))
        case ["text", training, options] if config:
            _try(config, TrainingConfig.model_validate_json(training), TrialOptions.model_validate_json(options))
        case ["json", training, options] if config:
            with redirect_stdout(sys.stderr):
                found = _try(
                    config, TrainingConfig.model_validate_json(training), TrialOptions.model_validate_json(options)
                )
            print(json.dumps(found))
        case _:
            sys.exit("start this program with: fedjob try FILE")


def _import(trainer: str, folder: str) -> int:
    from fedjob_client.trainer import load_trainer  # noqa: PLC0415

    try:
        load_trainer(trainer, folder)
    except TrainerError as error:
        print(explained(error), file=sys.stderr)
        return MISSING_MODULE if isinstance(error.__cause__, ModuleNotFoundError) else 1
    return 0


def _try(config: ClientConfig, training: TrainingConfig, options: TrialOptions) -> dict[str, Any]:
    """Call the trainer, and then check it for leaks. Exit if it has one that would change the job's model."""
    check, began = options.leaks, time.monotonic()
    orders = Orders(check.libraries) if check else None
    found, base, preparation = _call(config, training, must_evaluate=options.clients_evaluate)
    if check is None or orders is None:
        return found
    if check.packing is None and found["seconds"] > MAX_OPTIONAL_SECONDS:
        verdict = unknown("it takes two more trainings; set clientsPerPod above 1 to have it checked")
    else:
        verdict = _verdict(orders, check, base, preparation, CHECK_SECONDS + 10 * (time.monotonic() - began))
    found["isolation"] = verdict.isolation
    if verdict.isolation != "Leaks":
        print(f"{'note' if verdict.isolation == 'Unknown' else 'isolation'}: {verdict.text}")
    elif check.packing is not None:
        sys.stdout.flush()
        sys.exit(f"fedjob: {verdict.text}; or set clientsPerPod: 1 ({check.packing})")
    else:
        found["warning"] = f"{verdict.text}; until then, keep clientsPerPod at 1"
        print(f"warning: {found['warning']}", file=sys.stderr)
    return found


def _verdict(
    orders: Orders, check: LeakCheck, base: "Params", preparation: "Preparation | None", seconds: float
) -> Verdict:
    from fedjob_client.checks.pair import Pair  # noqa: PLC0415 - imports NumPy

    trainings = dict(enumerate(check.trainings, check.host.index))
    with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
        pair = Pair(config=check.host, trainings=trainings, base=base, preparation=preparation, folder=Path(folder))
        try:
            return judge(str(check.host.trainer), partial(orders.train_both, pair, seconds))
        except UnfinishedError as error:
            return unknown(str(error))


def call_once(config: ClientConfig, training: TrainingConfig) -> dict[str, Any]:
    """Create a trainer, its initial model and one update, and evaluate the result if the trainer can.

    Returns:
        The results that were printed.
    """
    return _call(config, training, must_evaluate=True)[0]


def _call(
    config: ClientConfig, training: TrainingConfig, *, must_evaluate: bool
) -> "tuple[dict[str, Any], Params, Preparation | None]":
    """Return the results of `call_once`, the initial model and its preparation."""
    # Imported here, because they import NumPy, which then reads its number of threads.
    import numpy as np  # noqa: PLC0415

    from fedjob_client.data.partition import FewHeldOutError  # noqa: PLC0415
    from fedjob_client.differential.support import check_settings  # noqa: PLC0415
    from fedjob_client.local.training import (  # noqa: PLC0415
        checked_params,
        delta_of,
        evaluated,
        finite_metrics,
        fitted,
        metrics_text,
        trained,
    )
    from fedjob_client.program.service import load_job  # noqa: PLC0415
    from fedjob_client.tables.rehearsal import survey_here  # noqa: PLC0415
    from fedjob_client.tables.trainer import TableTrainer  # noqa: PLC0415
    from fedjob_client.trainer import EvalConfig, TrainConfig  # noqa: PLC0415

    if noise := config.privacy.differential if config.privacy else None:
        check_settings(config, noise.unit)
    job = load_job(config.model_copy(update={"newton": False}), Settings())
    trainer, preparation = job.trainer, None
    if isinstance(trainer, TableTrainer):
        survey, preparation = survey_here({config.group: trainer})
        for line in (*survey.notes, *survey.warnings):
            print(f"note: {line}")
        if preparation is None:
            raise DataError(f"{survey.errors[0]} (`try` sees one client; `fedjob survey` sees all)")
    if config.algorithm and not config.traits.trains:
        return _try_algorithm(job, preparation, training), {}, preparation
    base = checked_params(trainer.init(config.seed))
    if job.model is not None and job.model.preparation is None:  # one table may have other inputs than all together
        base = fitted(trainer, job.model.params, base)
    base = {name: array.copy() for name, array in base.items()}  # the trainer may reuse its arrays
    values = sum(array.size for array in base.values())
    print(f"init: {len(base)} arrays, {values} values")
    fates: dict[str, str] = getattr(trainer, "tensor_fates", dict)()
    for line in _fate_lines(fates):
        print(line)
    noisy, began = _with_noise(job), time.perf_counter()
    update = trained(
        noisy or trainer, {name: array.copy() for name, array in base.items()}, TrainConfig(**dict(training), round=1)
    )
    seconds = time.perf_counter() - began
    delta = delta_of(update, base)
    metrics, _ = finite_metrics(update.metrics)
    print(f"train: {update.num_examples} examples in {seconds:.2f} s {metrics_text(metrics)}")
    found: dict[str, Any] = {"arrays": len(base), "values": values, "seconds": seconds}
    found["examples"], found["training"] = int(update.num_examples), metrics
    found |= {"tensors": fates} if fates else {}
    if callable(getattr(trainer, "evaluate", None)):
        # The sum of arrays without dimensions is a number, which Flower refuses.
        after = {name: np.asarray(array + delta[name], array.dtype) for name, array in base.items()}
        try:
            found["evaluation"], _ = evaluated(trainer, after, EvalConfig(round=1))
        except FewHeldOutError:
            if must_evaluate:
                raise
            print("evaluate: skipped, since there are fewer held-out examples than clients; the evaluator has them all")
        else:
            count = getattr(trainer, "num_test_examples", None)
            examples = "examples" if count is None else f"{count} held-out examples"
            print(f"evaluate, on this client's own {examples}: {metrics_text(found['evaluation'])}")
    return found | _try_algorithm(job, preparation, training), base, preparation


def _try_algorithm(job: "Loaded", preparation: "Preparation | None", training: TrainingConfig) -> dict[str, Any]:
    from fedjob_client.checks._first_round import first_round  # noqa: PLC0415 - imports NumPy

    if job.config.algorithm is None:
        return {}
    outcome = first_round(job.config, job.trainer, preparation, training)
    results = ", ".join(outcome["results"]) or "none"
    print(f"algorithm: {outcome['name']} took round 1 with this client alone; results: {results}")
    return {"algorithm": outcome}


def _with_noise(job: "Loaded") -> Any:
    """Return the stand-in that trains with differential privacy for records; ``None`` if the job has none."""
    from fedjob_client.differential.records import NoisyTrainer  # noqa: PLC0415 - imports NumPy
    from fedjob_client.differential.support import loop_for  # noqa: PLC0415

    settings = differential(job.config.privacy, PrivacyUnit.RECORD)
    if settings is None:
        return None
    loop = loop_for(job.config, job.context, job.trainer)
    print("privacy: training with clipped gradients and noise; no ledger is charged, since nothing is sent")
    return NoisyTrainer(loop, settings, charge=lambda _: None)


def _fate_lines(fates: Mapping[str, str]) -> Iterator[str]:
    """Yield the tensors by their fate. Of many, those that differ only in a number are shown as one."""
    for fate, meaning in FATES.items():
        names = [name for name, found in fates.items() if found == fate]
        shown = names if len(names) <= MAX_LISTED else dict.fromkeys(re.sub(r"\d+", "*", name) for name in names)
        if names:
            line = f"  {len(names)} {fate} ({meaning}): {', '.join(shown)}"
            yield textwrap.fill(line, 120, subsequent_indent="    ", break_long_words=False)


if __name__ == "__main__":
    try:
        main()
    except (ArchitectureError, DataError, SettingsError) as error:  # a traceback would only show our code
        sys.exit(f"fedjob: {error}")
