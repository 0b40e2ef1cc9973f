"""Join the results of a plan's models into one, which fits into the record of a round.

The whole is the main model's result, with the further ones in ``models``. A model that has failed has its reason there.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from fedjob_protocol._codes.routes import __version__
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.algorithms._results import MAX_RESULT_BYTES
from fedjob_protocol.wire import MAX_MESSAGE
from fedjob_workloads._studies.design.model_matrix import Factor
from fedjob_workloads._studies.plan.progress import DESCRIPTIVE, Progress
from fedjob_workloads._studies.rounds.model_run import MODEL_ERRORS, ModelRun
from fedjob_workloads._studies.rounds.view import CENSUS, Section, View
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.result import PlannedModel, StudyResult
from fedjob_workloads._studies.sections.flow import FlowSection

_ROOMS: Final = (1.0, 1 / 2, 1 / 5, 1 / 12, 1 / 40)
"""The shares of their usual points with which the curves are tried."""
_TOO_LARGE: Final = "the plan's results have no room for this model's; run it as a study of its own"


def study_result(progress: Progress, sections: Sequence[type[Section]]) -> StudyResult:
    """Return the figures of some sections for all models; raise the main one's error if no model has any."""
    for room in _ROOMS:
        result = _joined(progress, sections, room)
        if _fits(result):
            return result
    models = list(result.models or ())
    for largest in sorted(models, key=lambda model: len(model.model_dump_json()), reverse=True):
        models[models.index(largest)] = PlannedModel(name=largest.name, reason=_TOO_LARGE)
        result = result.model_copy(update={"models": tuple(models)})
        if _fits(result):
            break
    return result


def _fits(result: StudyResult) -> bool:
    return len(f"[{result.model_dump_json()}]".encode()) <= MAX_RESULT_BYTES


def _joined(progress: Progress, sections: Sequence[type[Section]], room: float) -> StudyResult:
    if len(progress.selections) == 1:
        return replace(progress.run_of(MAIN), sections=sections).result(room)
    main, *further = (_planned(progress, name, sections, room) for name in progress.selections)
    result = main.result
    if result is None:
        run = progress.run_of(MAIN)
        if CENSUS not in run.memories or not any(model.result for model in further):
            raise AlgorithmError(main.reason)
        result = _description(run)
    return result.model_copy(update={"models": tuple(further), "failure": main.reason})


def _planned(progress: Progress, name: str, sections: Sequence[type[Section]], room: float) -> PlannedModel:
    if reason := progress.failure(name):
        return PlannedModel(name=name, reason=reason)
    try:
        result = replace(progress.run_of(name), sections=sections).result(room)
    except MODEL_ERRORS as error:
        return PlannedModel(name=name, reason=str(error)[:MAX_MESSAGE])
    return PlannedModel(name=name, result=result)


def _description(run: ModelRun) -> StudyResult:
    """Return the flow of rows of a failed main model, and its Table 1 if that is finished."""
    descriptive = replace(run, sections=DESCRIPTIVE)
    with suppress(*MODEL_ERRORS):  # the model's failure states the cause
        if not any(descriptive.open_tasks()):
            return descriptive.result()
    view = View(run.census, run.memories)
    outcome = Factor(view.formula.outcome).part
    return StudyResult(version=__version__, model="", outcome=outcome, flow=FlowSection(view).flow)
