"""The steps of ``fedjob try``: one client's initial model, training and evaluation, in the life cycle of a job.

``job.call`` runs a function with the trainer's state and seeds for a ``step``: (0, 0) for the initial model ``base``,
(r, 0) for the training of round r, and (r, 1) for its evaluation. A tensor's *fate* says whether it is federated.
"""

import re
import tempfile
import textwrap
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from fedjob_client._checks.first_round import first_round
from fedjob_client._checks.groups import tell_gain
from fedjob_client._checks.pair import _update_digest, trained_digest
from fedjob_client._checks.script_model import check_script
from fedjob_client._checks.script_restart import after_update
from fedjob_client._datasets.partition import FewHeldOutError
from fedjob_client._differential.records import NoisyTrainer
from fedjob_client._differential.support import check_settings, loop_for
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import own_modules
from fedjob_client._lifecycle.model_signature import check_adapter
from fedjob_client._lifecycle.module_state import WatchedTraining, check_globals, watching_globals
from fedjob_client._lifecycle.pickling import dumps, loads
from fedjob_client._lifecycle.workload import tables_part
from fedjob_client._program.backend import idle_gpus
from fedjob_client._program.loading import JobLoader
from fedjob_client._scripts.messages import Plan
from fedjob_client._tasks.training_checks import check_scales, check_training
from fedjob_client._training.quantization import narrow_tensors
from fedjob_client._training.random_rounding import check_roundable
from fedjob_client._training.training import (
    checked_params,
    delta_of,
    evaluated,
    finite_metrics,
    fitted,
    metrics_text,
    trained,
)
from fedjob_client._training.wrappers import script_of
from fedjob_client.errors import DataError, SettingsError, one_line
from fedjob_client.randomness import privacy_source
from fedjob_client.settings import trial_settings
from fedjob_client.trainer import EvalConfig, Params, Stateful, TrainConfig
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._messages.trial import TrialOptions
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig

FATES: Final = {
    "shared": "in the job's model",
    "tied": "further names of shared ones, which travel once",
    "local": "each client keeps its own",
    "constant": "each client creates them",
    "unread": "counters without effect",
}
MAX_LISTED: Final = 20
MAX_REPEATED_SECONDS: Final = 5.0
"""Longest training that is repeated to see whether the globals that it changes matter."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """The outcome of the steps."""

    index: int
    results: dict[str, Any]
    """The figures that were printed."""
    base: Params
    preparation: Preparation | None
    update_digest: str
    hosting_problem: str | None
    """The reason why this trainer's clients cannot share a process, if one is known."""


def run_steps(config: ClientConfig, training: TrainingConfig, options: TrialOptions) -> Trial:
    """Call the trainer, and print the result of each step."""
    check_settings(config)
    traits = config.traits
    index = config.index
    results: dict[str, Any] = {}
    with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
        loader = JobLoader(config, trial_settings(Path(folder)))
        job = loader.load(config)
        preparation = options.preparation
        if preparation is None:
            preparation = job.call(index, _survey)
        base: Params = {}
        digest = ""
        job.call(index, check_training, preparation=preparation)
        if traits.trains:
            base, digest = _call_trainer(results, job, training, options)
        elif traits.fits_regression:  # train with the default strategy instead, to have a model to evaluate
            plain = loader.load(config.model_copy(update=ClientConfig.naming(StrategySettings())))
            plain.call(index, lambda _: None, preparation=preparation)  # only applies the preparation
            base, digest = _call_trainer(results, plain, training, options)
        if traits.has_site_code:  # this creates the initial model again, so the state goes back to step (0, 0)
            work = partial(first_round, preparation, training)
            results["algorithm"] = job.call(index, work, step=(0, 0), preparation=preparation)
    hosting_problem = loader.hosting_problem
    if options.host and not hosting_problem:
        del job, loader  # there may be no memory for a second trainer
        results |= tell_gain(options.host, base, preparation)
    elif training.vectorize and config.trainer:
        print("vectorize: only built-in models train together, so your trainer has its ordinary loop")
    elif training.vectorize:
        print("vectorize: possible, but it gains only if a worker has several clients in a round; set clientsPerPod")
    return Trial(
        index=index,
        results=results,
        base=base,
        preparation=preparation,
        update_digest=digest,
        hosting_problem=hosting_problem,
    )


def _call_trainer(
    results: dict[str, Any], job: Loaded, training: TrainingConfig, options: TrialOptions
) -> tuple[Params, str]:
    """Return the initial model, and the digest of an update."""
    index = job.config.index
    base = job.call(index, partial(_init, results), step=(0, 0))
    job.take_initial(base)
    _check_update_type(job, base, training)
    if script := script_of(job.trainer):
        script.plan = Plan(last_round=options.last_round, training=options.whole_training)
    with watching_globals(own_modules(job.config)) as first:
        delta = job.call(index, partial(_train, results, base, training), step=(1, 0))
    if idle := idle_gpus(job.config, job.trainer):
        results["idle_gpus"] = idle
        print(f"gpus: this client {idle}")
    _check_state(results, job)
    needs_no_evaluate = script and not script.ready.can_evaluate and not options.evaluates
    if callable(getattr(job.trainer, "evaluate", None)) and not needs_no_evaluate:
        after = after_update(base, delta)
        if problem := job.call(index, partial(_evaluate, results, after, training, options), step=(1, 1)):
            _evaluate_as_evaluator(results, base, after, training, options, problem)
    is_quick_to_repeat = results["seconds"] <= MAX_REPEATED_SECONDS
    if script:
        results |= check_script(job, base, delta, training, options)
    elif not privacy_source():  # with secret noise, a repetition would differ anyway
        _check_restart(job, base, training, watches_globals=bool(first.changed) and is_quick_to_repeat)
    return base, _update_digest(delta, results["examples"])


def _check_update_type(job: Loaded, base: Params, training: TrainingConfig) -> None:
    """Refuse an ``updateType`` that round 1 would refuse."""
    narrow_tensors(job.trainer, base, training, job.config.traits)
    if training.update_type and training.update_type.integer_bits:
        check_roundable(base)


def _check_restart(job: Loaded, base: Params, training: TrainingConfig, *, watches_globals: bool) -> None:
    """Refuse a state in globals, and a ``state_dict`` from which a new trainer continues differently."""

    def watched() -> WatchedTraining:
        with watching_globals(own_modules(job.config)) as second:
            second.digest = call()
        return second

    def restarted() -> str:
        job.discard_trainer()
        return call()

    second_update = partial(trained_digest, base, training, 2)
    call = partial(job.call, job.config.index, second_update, step=(2, 0), preparation=job.preparation)
    is_stateful = isinstance(job.inner, Stateful)
    if is_stateful and call() != (after_restart := restarted()) and after_restart == restarted():
        raise SettingsError(
            "state: a new trainer with the stored state_dict trains differently from the one that has run, so a "
            "restart would change the model; add all that a training changes, such as generators and schedulers"
        )
    has_own_loop = differential(job.config.privacy, PrivacyUnit.RECORD)
    if watches_globals and not has_own_loop and job.keeper.can_repeat:
        first = watched()
        with job.keeper.repeating():
            check_globals(first, watched)


def _survey(job: Loaded) -> Preparation | None:
    """Derive the preparation from this client's data alone; ``None`` if they need none."""
    if job.table is None:
        return None
    job.table.begin_trial()
    survey, preparation = tables_part().survey({job.config.group: job.table})
    for line in (*survey.notes, *survey.warnings):
        print(f"note: {line}")
    if preparation is None:
        raise DataError(f"{survey.errors[0]} (`try` sees one client; `fedjob check` sees all)")
    return preparation


def _init(results: dict[str, Any], job: Loaded) -> Params:
    base = checked_params(job.trainer.init(job.config.seed))
    if job.config.trainer:
        check_adapter(job.trainer)
    # Start from a given model, unless it is for a table: this one may have other features than all sites together.
    if job.model is not None and job.model.preparation is None:
        base = fitted(job.trainer, job.model.params, base)
    results |= {"arrays": len(base), "values": sum(array.size for array in base.values())}
    print(f"init: {len(base)} arrays, {results['values']} values")
    fates: dict[str, str] = getattr(job.trainer, "tensor_fates", dict)()  # empty for a trainer without that method
    for line in _fate_lines(fates):
        print(line)
    if fates:
        results["tensors"] = fates
    return {name: array.copy() for name, array in base.items()}  # the trainer may reuse its arrays


def _train(results: dict[str, Any], base: Params, training: TrainingConfig, job: Loaded) -> Params:
    check_scales(job.config, job.trainer, training)
    trainer = _with_noise(job) or job.trainer
    began = time.perf_counter()
    params = {name: array.copy() for name, array in base.items()}
    config = TrainConfig(**dict(training), round=1)
    # As in a job, the client watches the training for the classes and the base model that it uses.
    update, _ = job.meaning.observed(job.trainer, lambda: trained(trainer, params, config))
    seconds = time.perf_counter() - began
    delta = delta_of(update, base)
    metrics, _ = finite_metrics(update.metrics)
    print(f"train: {update.num_examples} examples in {seconds:.2f} s {metrics_text(metrics)}")
    results |= {"seconds": seconds, "examples": int(update.num_examples), "training": metrics}
    return delta


def _check_state(results: dict[str, Any], job: Loaded) -> None:
    """Show what the client stores. A job might call ``load_state_dict`` only after a crash, so call it here."""
    state = job.keeper.summary()
    trainer: object = job.inner
    if state.names:
        if isinstance(trainer, Stateful):
            trainer.load_state_dict(loads(dumps(dict(trainer.state_dict()))))
        results["state"] = [*state.names]
        print(f"state: keeps {shortened(state.names, MAX_LISTED)}")


def _evaluate(
    results: dict[str, Any], params: Params, training: TrainingConfig, options: TrialOptions, job: Loaded
) -> str | None:
    """Evaluate at the client; return why its held-out examples cannot be read, if the job uses the evaluator's."""
    try:
        _measure(results, params, training, "this client's own", job)
    except Exception as error:
        needs_no_held_out = options.evaluator_has_data and not options.clients_evaluate
        if excuse := _excuse(error, options):
            print(f"evaluate: skipped, since {excuse}")
        elif needs_no_held_out and isinstance(error, DataError | OSError):
            return one_line(error)
        else:
            raise
    return None


def _evaluate_as_evaluator(
    results: dict[str, Any], base: Params, params: Params, training: TrainingConfig, options: TrialOptions, problem: str
) -> None:
    skipped = "evaluate: skipped, since the evaluator has data of its own"
    if (config := options.evaluator) is None:
        print(
            f"{skipped}, which only a run can prepare. This client needs no held-out examples, and has none: {problem}"
        )
        return
    with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
        try:
            job = JobLoader(config, trial_settings(Path(folder))).load(config)
            job.take_initial(base)
            job.call(config.index, partial(_measure, results, params, training, "the evaluator's"))
        except (DataError, OSError) as error:  # an object store may admit only the job's pods
            print(f"{skipped}, which cannot be read here: {one_line(error)}")


def _measure(results: dict[str, Any], params: Params, training: TrainingConfig, whose: str, job: Loaded) -> None:
    config = EvalConfig(round=1, batch_size=training.batch_size, parameters=training.parameters)
    results["evaluation"], _ = evaluated(job.trainer, params, config)
    count = getattr(job.trainer, "num_test_examples", None)
    examples = "examples" if count is None else f"{count} held-out examples"
    print(f"evaluate, on {whose} {examples}: {metrics_text(results['evaluation'])}")


def _excuse(error: Exception, options: TrialOptions) -> str | None:
    """Return why the job would not meet an error of this client's evaluation."""
    if options.clients_evaluate:
        return None
    if isinstance(error, FewHeldOutError):
        return "there are fewer held-out examples than clients; the evaluator has them all"
    if not options.evaluates:
        return f"the job does not evaluate; it would fail here with {one_line(error)}"
    return None


def _with_noise(job: Loaded) -> Any:
    """Return the stand-in that trains with differential privacy for records; ``None`` if the job has none."""
    settings = differential(job.config.privacy, PrivacyUnit.RECORD)
    if settings is None:
        return None
    loop = loop_for(job.config, job.context, job.trainer)
    print("privacy: training with clipped gradients and noise; no ledger is charged, since nothing is sent")
    return NoisyTrainer(loop, settings, charge=lambda _: None)


def _fate_lines(fates: Mapping[str, str]) -> Iterator[str]:
    """Yield the tensors by their fate. Of many, those that differ only in a number are shown as one."""
    for fate, meaning in FATES.items():
        names = [name for name, role in fates.items() if role == fate]
        shown = names if len(names) <= MAX_LISTED else dict.fromkeys(re.sub(r"\d+", "*", name) for name in names)
        if names:
            line = f"  {len(names)} {fate} ({meaning}): {', '.join(shown)}"
            yield textwrap.fill(line, 120, subsequent_indent="    ", break_long_words=False)
