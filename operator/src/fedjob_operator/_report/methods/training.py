"""The sentences of a report's methods that say how the result was computed.

There are three cases: an analysis without a model, a model that was *trained* for a number of rounds, and one that was
*fitted* until it converged, whose final record has estimates with standard errors.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.resolve import scripts_of
from fedjob_operator._api.types import dump
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.edits import edits
from fedjob_operator._report.methods.phrases import counted, model_title
from fedjob_operator._report.redaction import shown_strategy
from fedjob_protocol._tables.fit import NEWTON, Fit, FitState

_NEWTON: Final = (
    "Newton's method on the sums of the sites' scores and information matrices, which are those of the pooled rows"
)


def training(results: JobResults) -> Iterator[str]:
    """Describe the algorithm with its rounds, and where the training started."""
    fit = results.final.fit
    if results.final.round == 0 and results.is_training:
        yield _untrained(results)
        return
    if results.is_analysis:
        yield f"The results were computed with {_algorithm(results)} in {counted(results.final.round, 'step')}."
    elif fit is None:
        yield _trained(results)
        if results.later and (objective := results.job.spec.objective):
            yield (
                f"The final model is that of round {results.final.round}, which had the best {objective.metric}; "
                "since the evaluation chose it, its metrics are slightly optimistic."
            )
        if results.job.spec.objective and (choice := results.job.status.choice) and choice.since:
            yield f"It was compared with the rounds from {choice.since} on, as earlier ones were evaluated differently."
    else:
        yield _fitted(results, fit)
    if scripts := sorted({command.script for command in scripts_of(results.job.spec).values()}):
        yield f"Local training used {' and '.join(f'the script {name}' for name in scripts)}."
    if own := _group_values(results):
        yield f"Groups of clients had their own settings for the training in a round: {', '.join(own)}."
    yield from edits(results)
    if origin := results.job.status.origin:
        yield f"Training started from the model of {origin.source}."
    elif results.job.spec.model.init_from:
        yield "Training started from an earlier model in a file."


def _untrained(results: JobResults) -> str:
    job = results.job
    model = f"the initial model (seed {job.spec.seed})"
    if job.status.origin:
        model = f"the model of {job.status.origin.source}"
    elif job.spec.model.init_from:
        model = "an earlier model in a file"
    return f"Nothing was trained: the job only evaluated {model}."


def _algorithm(results: JobResults) -> str:
    strategy = results.job.spec.strategy
    settings = ", ".join(f"{name} {value}" for name, value in shown_strategy(results.job.spec)["parameters"].items())
    return f"{strategy.name} ({settings})" if settings else strategy.name


def _group_values(results: JobResults) -> list[str]:
    """Return a phrase such as "fast (localSteps 40)" for each group with its own training."""
    own = {group.name: dump(group.training) for group in results.job.spec.client_groups if group.training}
    texts = {name: ", ".join(f"{field} {value}" for field, value in fields.items()) for name, fields in own.items()}
    return [f"{name} ({text})" for name, text in texts.items() if text]


def _trained(results: JobResults) -> str:
    training_rounds = (*results.records[1:], *results.later)  # round 0 only creates the model
    updates = [len(record.contributors) for record in training_rounds]
    fewest = min(updates, default=0)
    most = max(updates, default=0)
    clients = counted(most, "client")
    if fewest < most:
        clients = f"{fewest} to {clients}"
    has_images_or_texts = results.has_examples
    model = "The model" if has_images_or_texts else model_title(results)
    return (
        f"{model} was trained with {_algorithm(results)} for {counted(len(training_rounds), 'round')}, "
        f"each with the updates of {clients} (seed {results.job.spec.seed})."
    )


def _fitted(results: JobResults, fit: Fit) -> str:
    method = _NEWTON if results.job.spec.strategy.name == NEWTON else _algorithm(results)
    end = "converged in" if fit.state is FitState.CONVERGED else "had not converged after"
    return f"{model_title(results)} was fitted by {method}; it {end} {counted(results.final.round, 'step')}."
