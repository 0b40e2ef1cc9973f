"""Pool the summaries that the sites send before round 1 into one preparation.

The *preparation* says how every site encodes its rows: a pooled mean and scale for each number, and the union of the
levels for each category. The operator calls `next_question` after each set of answers, and `pool` after the last.
A further question is needed if a site has rare values that others may name, or drops rows for an unused column.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._survey import mismatches
from fedjob_protocol._survey.open_label import needs_values
from fedjob_protocol._tables.columns import BySite, by_column, in_order, is_left_out, level_rows, spread
from fedjob_protocol._tables.preparation import MAX_INPUTS, OTHER, Feature, Preparation
from fedjob_protocol._tables.summary import (
    MAX_COLUMNS,
    MAX_NOTES,
    NO,
    UNUSABLE,
    YES,
    Design,
    Kind,
    Outcome,
    Question,
    SiteSummary,
    SurveyedSite,
    TableSurvey,
)
from fedjob_protocol.wire import MAX_MESSAGE


def next_question(sites: Sequence[SurveyedSite]) -> Question:
    """Return the question that follows from the answers. The survey is over once all sites have answered this one."""
    left_out = []
    used = {}
    for key, column in by_column(sites).items():
        if not is_left_out(column):
            used[key] = list(column.values())
        elif any(part.kind not in UNUSABLE for part in column.values()):  # that site has to be told
            left_out.append(key)
    if sites:
        used[sites[0].summary.label.key] = [site.summary.label for site in sites]
    known = {}
    for key, parts in used.items():
        if any(part.has_rare for part in parts):
            known[key] = in_order(level_rows(parts))
    return Question(left_out=tuple(left_out), known=known, has_values=needs_values(sites))


def pool(sites: Sequence[SurveyedSite], model: str | None) -> tuple[TableSurvey, Preparation | None]:
    """Return the survey, and the preparation unless there are errors.

    Args:
        sites: At least one, with different names.
        model: Name of the built-in model; ``None`` for a custom trainer.
    """
    findings = mismatches.compare(sites, model)
    preparation = None
    columns = [column for column in by_column(sites).values() if not is_left_out(column)]
    if not findings.errors and len(columns) <= MAX_COLUMNS:
        preparation = _preparation(sites, columns, model).model_copy(update={"width": sites[0].summary.width})
        has_model = preparation.design.outcome is not Outcome.NONE and not preparation.design.data_set
        used = {item.key for item in preparation.inputs}
        flat = [item.key for item in preparation.features if item.key not in used]
        if flat and has_model and not preparation.design.has_formula:
            findings.notes.append(f"left out, as they have one value or only rare ones: {shortened(flat, 20)}")
        if not int(has_model) <= (inputs := len(preparation.terms)) <= MAX_INPUTS:
            remedy = "list columns with many values in ignore" if inputs else "see the columns that are left out"
            findings.errors.append(f"the columns give {inputs} inputs, a model takes 1 to {MAX_INPUTS}; {remedy}")
    survey = TableSurvey(
        sites=tuple(sites),
        notes=_lines(findings.notes),
        warnings=_lines(findings.warnings),
        errors=_lines(findings.errors),
    )
    return survey, None if survey.errors else preparation


def own_preparation(summary: SiteSummary, model: str | None) -> Preparation:
    """Return the preparation that a site can expect before the survey. Its constant numbers may vary elsewhere."""
    sites = [SurveyedSite(client=0, name="this site", summary=summary)]
    alone = _preparation(sites, [column for column in by_column(sites).values() if not is_left_out(column)], model)
    features = tuple(Feature(key=feature.key) if feature.levels == () else feature for feature in alone.features)
    return alone.model_copy(update={"features": features})


def _lines(texts: Sequence[str]) -> tuple[str, ...]:
    rest = [f"and {len(texts) - MAX_NOTES + 1} more"] if len(texts) > MAX_NOTES else []
    return tuple(text[:MAX_MESSAGE] for text in [*texts[: MAX_NOTES - len(rest)], *rest])


def _preparation(sites: Sequence[SurveyedSite], columns: Iterable[BySite], model: str | None) -> Preparation:
    design = sites[0].summary.design
    outcomes = [site.summary.outcome for site in sites]
    is_raw = model_traits(model).takes_raw_inputs
    features = tuple((_raw_feature if is_raw else _feature)(column, design) for column in columns)
    if design.outcome is Outcome.NONE:
        return Preparation(design=design, features=features)
    if design.outcome is Outcome.VALUES:
        traits = model_traits(model)
        mean, scale = spread(outcomes) if traits.has_identity_link else (0.0, 1.0)
        is_fixed = traits.is_regression and not traits.has_dispersion
        return Preparation(
            design=design,
            features=features,
            mean=mean,
            scale=scale or 1.0,
            has_fixed_dispersion=is_fixed,
            is_raw=is_raw,
        )
    counts = level_rows(outcomes)
    is_yes_or_no = design.positive is not None or design.outcome is Outcome.SURVIVAL
    classes = (NO, YES) if is_yes_or_no else design.classes or in_order(counts)
    if len(classes) == 2:  # the rows that a site does not tell have the other class
        for site in sites:
            if len(reported := site.summary.outcome.levels) == 1:
                counts[classes[reported[0].key == classes[0]]] += max(site.summary.rows - reported[0].rows, 0)
    return Preparation(
        design=design,
        features=features,
        classes=classes,
        class_weights=_weights(design, classes, counts),
        is_raw=is_raw,
    )


def _weights(design: Design, classes: Sequence[str], counts: Counter[str]) -> tuple[float, ...] | None:
    if design.is_balanced:
        return tuple(max(counts.total(), 1) / (len(classes) * max(counts[name], 1)) for name in classes)
    return tuple(design.class_weights.get(name, 1.0) for name in classes) if design.class_weights else None


def _raw_feature(column: BySite, design: Design) -> Feature:
    """Return a column without pooled figures, whose rounding would depend on how the rows are spread."""
    feature = _feature(column, design)
    is_category = any(part.kind is Kind.CATEGORY for part in column.values())
    return Feature(key=feature.key, levels=feature.levels if is_category else None)


def _feature(column: BySite, design: Design) -> Feature:
    parts = list(column.values())
    key = parts[0].key
    if any(part.kind is Kind.CATEGORY for part in parts):
        counts = level_rows(parts)
        levels = in_order(counts)
        other = (OTHER,) if any(part.has_unknown for part in parts) else ()
        first = sorted(levels, key=lambda level: level != design.reference.get(key))
        feature = Feature(key=key, levels=(*first, *other), usual=max(levels, key=counts.__getitem__, default=None))
        if len(first) != 2 or other or not all(counts.values()):
            return feature
        # Two words must train as fast as the same column written as 0 and 1.
        share = counts[first[1]] / counts.total()
        return feature.model_copy(update={"mean": share, "scale": math.sqrt(share * (1 - share))})
    mean, scale = spread(parts)
    if scale == 0 and design.outcome is not Outcome.NONE and not any(part.is_masked for part in parts):
        return Feature(key=key, levels=())
    return Feature(key=key, mean=mean, scale=scale or math.fabs(mean) or 1.0)
