"""Compare each task that a server sends with the analysis that the site's people have approved.

The member calls these functions before it works on a task. Each yields the differences that it finds. They name only
what the server has sent, so the server may read them. No file is read.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from fedjob_client._policy.job_columns import column_filter
from fedjob_client._policy.mandate import Mandate, differences
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._messages.party_api import RosterTask
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import PrivacyUnit, differential, secure_aggregation
from fedjob_protocol._statistics.evaluation import EvaluationSettings
from fedjob_protocol._statistics.screening import SCREENING_PURPOSES
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Design
from fedjob_protocol.wire import Message

_ROUNDING: Final = 1 + 1e-11
"""A schedule rounds its learning rates to 12 digits, so one may exceed the approved rate by this factor."""
_FIELDS_OF_SUMS: Final = ("sum_rule", "sum_url", "queries")
_FIELDS_OF_ALL_TASKS: Final = frozenset(
    {"job_uid", "purpose", "round", "clients", "origin", "columns", "masked_attempt"}
)


def setting_problems(approved: Message, asked: Message, prefix: str = "") -> Iterator[str]:
    """Compare all fields of two messages."""
    for path, (old, new) in differences(approved, asked).items():
        yield f"{prefix}{path} is {quote(new)} instead of {quote(old)}"


def task_problems(mandate: Mandate, task: StepTask) -> Iterator[str]:
    """Compare a task. Its job, clients and masks are left out, since every client checks those anyway."""
    if task.round > mandate.analysis.rounds:
        yield f"round {task.round} is beyond the last one, {mandate.analysis.rounds}"
    if task.purpose is not Purpose.UPDATE:
        compared_fields = {"question", "states", "is_extra", "repeats"}
        yield from _statistic_problems(mandate, task)
    elif task.round > 0:
        compared_fields = {"destination", "config", "seeds", "must_read", "edited", "best_round", *_FIELDS_OF_SUMS}
        compared_fields.add("last_round")  # it can only make a script refuse the job
        yield from _round_problems(mandate, task)
    else:
        compared_fields = {"destination", "seed", "preparation"}
        yield from _initial_problems(mandate, task)
    if mandate.analysis.init_from:
        compared_fields.add("initial")
    for name, field in StepTask.model_fields.items():  # so a new field is refused until it is compared
        is_compared = name in _FIELDS_OF_ALL_TASKS or name in compared_fields
        if not is_compared and getattr(task, name) != field.default:
            yield f"{field.alias} has no place in this task"


def _round_problems(mandate: Mandate, task: StepTask) -> Iterator[str]:
    """Compare the seeds, the training and the weighting of a round."""
    assert task.config is not None
    analysis = mandate.analysis
    config = mandate.config
    job_seed = task.config.job_seed if analysis.init_from else config.seed  # initFrom changes the seed
    seed = training_seed(seed=job_seed, round_number=task.round, index=config.index)
    if task.seeds != {config.index: seed}:
        yield "the seeds do not follow from the job's"
    approved = analysis.training.model_copy(update={"seed": seed, "job_seed": job_seed})
    if analysis.lowers_learning_rate and task.config.learning_rate <= approved.learning_rate * _ROUNDING:
        lowered = {"learning_rate": task.config.learning_rate, "rate_factor": task.config.rate_factor}
        approved = approved.model_copy(update=lowered)
    yield from setting_problems(approved, task.config, "training.")
    if (rule := task.sum_rule) is None:
        return
    if rule.weighting is not analysis.weighting:
        yield f"weighting is {rule.weighting} instead of {analysis.weighting}"
    noise = differential(config.privacy, PrivacyUnit.CLIENT)
    if noise and rule.clip_norm != noise.clip_norm:
        yield f"clipNorm is {rule.clip_norm} instead of {noise.clip_norm}"


def _initial_problems(mandate: Mandate, task: StepTask) -> Iterator[str]:
    """Compare the request for the initial model."""
    if task.seed != init_seed(seed=mandate.config.seed):
        yield "the seed of the initial model does not follow from the job's"
    starts_from_model = task.origin is not None
    should_start_from_model = mandate.analysis.init_from is not None
    if starts_from_model != should_start_from_model:
        yield f"initFrom: the task begins {'with' if task.origin else 'without'} an existing model"


def _statistic_problems(mandate: Mandate, task: StepTask) -> Iterator[str]:
    """Compare a step between rounds, such as the survey of the tables or an evaluation."""
    analysis = mandate.analysis
    if task.purpose is Purpose.SURVEY:
        # The question may name columns that only other sites offer. Those do not exist here, and change no answer.
        yield from _column_problems(mandate, "the survey", [*task.question.left_out, *task.question.known])
    elif task.purpose in SCREENING_PURPOSES:
        if mandate.project is None:
            yield "the analysis is in no project"
    elif task.purpose is Purpose.EVALUATION and analysis.evaluates:
        if task.round == 0 and analysis.rounds > 0 and not analysis.evaluates_initial_model:
            yield "the analysis has no evaluation of the initial model"
        approved = EvaluationSettings(batch_size=analysis.training.batch_size)
        yield from setting_problems(approved, task.question, "evaluation.")
    elif task.purpose in (Purpose.INPUT_SURVEY, Purpose.INPUT_COMPARISON, Purpose.OUTCOME_COMPARISON):
        if task.purpose not in policy_of(analysis.config).statistics:
            yield "the analysis has no formula whose inputs could be compared"
    else:
        is_secure_comparison = task.purpose is Purpose.COMPARISON and secure_aggregation(analysis.config.privacy)
        if not is_secure_comparison:
            yield f"the analysis has no {task.purpose.lower()} at the sites"


def preparation_problems(mandate: Mandate, preparation: Preparation, design: Design) -> Iterator[str]:
    """Compare the server's ``preparation``, by which columns become a model's inputs.

    ``design`` has the table's settings, from the approved parameters and the site's own.
    """
    keys = [feature.key for feature in preparation.features]
    yield from _column_problems(mandate, "the model", keys, offered=mandate.columns)
    if preparation.class_weights and not (design.is_balanced or design.class_weights):
        yield "the model has classWeights"


def _column_problems(
    mandate: Mandate, used_by: str, keys: Iterable[str], offered: tuple[str, ...] | None = None
) -> Iterator[str]:
    may_use = column_filter(mandate.config)
    for key in keys:
        is_offered = offered is None or key in offered
        if not may_use(key) or not is_offered:
            yield f"{used_by} uses the column {quote(key)}"


def roster_problems(mandate: Mandate, task: RosterTask) -> Iterator[str]:
    """Compare a *roster*, the parties of a secure sum. Their signatures are verified afterwards."""
    analysis = mandate.analysis
    site_by_index = dict(enumerate(analysis.sites, start=analysis.config.index))
    # The rule has the federation's confirmed keys. Without it, the policy lists keys itself, under any names.
    if mandate.rule is not None:
        site_by_key = {key: name for name, key in mandate.rule.parties.items()}
        for entry in task.roster:
            if site_by_key.get(entry.identity) != site_by_index.get(entry.party):
                yield f"party {entry.party} has the key of {site_by_key.get(entry.identity, 'no confirmed site')}"

    clients = {client for entry in task.roster for client in entry.examples}
    other_clients = len(clients - site_by_index.keys())
    if other_clients > analysis.other_clients:
        yield f"the sum has {other_clients} clients besides the sites, instead of {analysis.other_clients}"
    needs_all_sites = not analysis.is_sampled and analysis.min_sites >= len(site_by_index)
    if mandate.project or (task.sum.purpose is Purpose.UPDATE and needs_all_sites):
        yield from (f"the sum lacks {name}" for index, name in site_by_index.items() if index not in clients)
