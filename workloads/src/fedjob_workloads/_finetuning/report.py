"""The parts of a report that only jobs on pictures and texts have."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from fedjob_operator._api.examples import pretrained_settings, spelt_classes
from fedjob_operator._api.types import dump
from fedjob_operator._report.characteristics import min_cell
from fedjob_operator._report.document import FineTuning, RoundMetrics, Row, Variable
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.performance import overall_metrics, rounded

MAX_ROUNDS: Final = 50
"""Of more evaluated rounds, the report shows evenly spaced ones."""


def fine_tuning(study: JobResults) -> FineTuning | None:
    """Return the base and the settings. Of a folder, only its name is told: the sites get the report, too."""
    if (settings := pretrained_settings(study.job)) is None:
        return None
    spec, parameters = study.job.spec, dump(settings)
    is_path = settings.base.startswith((".", "~", "/")) or settings.base.count("/") > 1
    own = {name: value for name, value in parameters.items() if name not in ("base", "revision", "digest")}
    training = spec.training.model_dump(mode="json", by_alias=True, exclude_none=True)
    training = {name: value for name, value in training.items() if value}
    return FineTuning(
        base=settings.base.rstrip("/").rpartition("/")[2] if is_path else settings.base,
        revision=settings.revision,
        digest=settings.digest,
        settings=dict(_flat({**own, **training, "strategy": dump(spec.strategy), "seed": spec.seed})),
    )


def _flat(fields: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in fields.items():
        if isinstance(value, Mapping):
            yield from _flat(value, prefix if name == "parameters" and prefix else f"{prefix}{name}.")
        elif value is not None:
            text = ", ".join(map(str, value)) if isinstance(value, list) else value
            yield prefix[:-1] if name == "name" and prefix else f"{prefix}{name}", text


def example_tables(
    study: JobResults, rows: tuple[Row, ...], table1: tuple[Variable, ...]
) -> tuple[tuple[Row, ...], tuple[Variable, ...]]:
    """Keep of the survey's tables the numbers of examples, and the classes if there are any."""
    if not rows:
        return (), ()
    training, held_out, left_out, *_ = rows
    has_classes = bool(study.preparation and study.preparation.classes)
    counts = [training.model_copy(update={"name": "Used for training"}), held_out]
    if any(site.summary.without_label for site in study.survey.sites):
        counts.append(left_out.model_copy(update={"name": "Left out: no class"}))
    if not has_classes:
        return tuple(counts), ()
    names, classes = spelt_classes(study.job, study.survey.sites), table1[-1]
    levels = tuple(row.model_copy(update={"name": names.get(row.name, row.name)}) for row in classes.levels)
    return tuple(counts), (classes.model_copy(update={"name": "Class", "levels": levels}),)


def history(study: JobResults, shown: Mapping[str, float]) -> tuple[RoundMetrics, ...]:
    """Return the overall metrics by round: those that are ``shown`` for the final model, by the same rules."""
    least, found = min_cell(study.survey.sites), []
    for record in study.records:
        told = overall_metrics(record.metrics or {}, record.evaluation_examples, record.sums or {}, least)
        if metrics := {name: rounded(value) for name, value in told.items() if name in shown}:
            found.append(RoundMetrics(round=record.round, metrics=metrics))
    return tuple(found[:: -max(-(-len(found) // MAX_ROUNDS), 1)][::-1])


def example_methods(study: JobResults, tool: str) -> Iterator[str]:
    """Yield the sentences on the examples and the base."""
    sites, count = study.survey.sites, f"{study.site_count} site{'s' * (study.site_count != 1)}"
    if all(site.summary.is_partition for site in sites):
        yield f"The {study.unit} were divided among {count.replace(' ', ' simulated ')} and used with {tool}."
    else:
        yield f"The {study.unit} of {count} were used with {tool}, without pooling them."
    if classes := study.preparation.classes if study.preparation else ():
        how = "declared in the manifest" if sites[0].summary.design.classes else "united by name over the sites"
        yield f"There were {len(classes)} classes, {how}."
    if any(site.summary.without_label for site in sites):
        yield f"{study.unit.capitalize()} without a class were left out."
    if any(site.summary.unreadable for site in sites):
        yield f"{study.unit.capitalize()} that were empty or could not be read were left out."
    if (tuning := fine_tuning(study)) and (settings := pretrained_settings(study.job)):
        yield f"The base was {tuning.base}{f' at revision {tuning.revision}' if tuning.revision else ''}."
        if settings.lora:
            parts = f"LoRA adapters of rank {settings.lora.rank}{' and the classification head' * bool(classes)}"
            yield f"{parts} were trained; the base's weights stayed frozen."
        elif tuning.settings.get("frozenEmbeddings"):
            yield "All of its weights were trained, except for the embeddings of the tokens."
        else:
            yield "All of its weights were trained."
