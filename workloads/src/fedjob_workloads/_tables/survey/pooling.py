"""Pool the summaries that the sites send before round 1 into one preparation.

The preparation has a pooled mean and scale for each number, and the union of the levels for each category. The operator
calls `next_question` after each set of answers, and `pool` after the last. A further question is needed if a site has
rare values that others may name, or drops rows for an unused column.

*Raw* inputs, which trees take, are neither standardised nor filled.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import in_order, key_among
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
from fedjob_protocol.declaration import Link
from fedjob_protocol.wire import MAX_MESSAGE
from fedjob_workloads._tables.survey import mismatches
from fedjob_workloads._tables.survey.columns import BySite, by_column, filled_columns, is_left_out, level_rows, spread
from fedjob_workloads._tables.survey.open_label import needs_values


def next_question(sites: Sequence[SurveyedSite]) -> Question:
    """Return the question that follows from the answers. The survey is over once all sites have answered this one."""
    left_out = []
    used = {}
    for key, column in by_column(sites).items():
        if not is_left_out(column):
            used[key] = list(column.values())
        elif any(part.kind not in UNUSABLE for part in column.values()):  # some site still uses it
            left_out.append(key)
    if sites:
        used[sites[0].summary.label.key] = [site.summary.label for site in sites]
    known = {key: in_order(level_rows(parts)) for key, parts in used.items() if any(part.has_rare for part in parts)}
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
        is_regression = model_traits(model).is_regression
        facts = {
            "width": sites[0].summary.width,
            "has_clusters": is_regression and any(site.summary.patient_rows for site in sites),
            "only_predicts": is_regression and bool(filled_columns(sites)),
        }
        preparation = _preparation(sites, columns, model).model_copy(update=facts)
        is_table = not preparation.design.data_set
        needs_inputs = is_table and preparation.design.outcome is not Outcome.NONE
        used = {feature.key for feature in preparation.inputs}
        constant = [feature.key for feature in preparation.features if feature.key not in used]
        if constant and needs_inputs and not preparation.design.has_formula:
            findings.notes.append(f"left out, as they have one value or only rare ones: {shortened(constant, 20)}")
        inputs = len(preparation.terms)
        fewest_inputs = 1 if needs_inputs else 0
        if not fewest_inputs <= inputs <= MAX_INPUTS:
            remedy = "list columns with many values in ignore" if inputs else "see the columns that are left out"
            findings.errors.append(f"the columns give {inputs} inputs, a model takes 1 to {MAX_INPUTS}; {remedy}")
    survey = TableSurvey(
        sites=tuple(sites),
        notes=_within_limits(findings.notes),
        warnings=_within_limits(findings.warnings),
        errors=_within_limits(findings.errors),
    )
    return survey, None if survey.errors else preparation


def own_preparation(summary: SiteSummary, model: str | None) -> Preparation:
    """Return the preparation that a site can expect before it knows the summaries of the others."""
    sites = [SurveyedSite(client=0, name="this site", summary=summary)]
    alone = _preparation(sites, [column for column in by_column(sites).values() if not is_left_out(column)], model)
    # Empty levels mark a constant number. It may vary at other sites, so it counts as an input.
    features = tuple(Feature(key=feature.key) if feature.levels == () else feature for feature in alone.features)
    return alone.model_copy(update={"features": features})


def _within_limits(texts: Sequence[str]) -> tuple[str, ...]:
    """Cut messages to the number and length that a survey can hold."""
    if len(texts) > MAX_NOTES:
        kept = texts[: MAX_NOTES - 1]
        texts = [*kept, f"and {len(texts) - len(kept)} more"]
    return tuple(text[:MAX_MESSAGE] for text in texts)


def _preparation(sites: Sequence[SurveyedSite], columns: Iterable[BySite], model: str | None) -> Preparation:
    design = sites[0].summary.design
    outcomes = [site.summary.outcome for site in sites]
    is_raw = model_traits(model).takes_raw_inputs
    feature_of = _raw_feature if is_raw else _feature
    features = tuple(feature_of(column, design) for column in columns)
    if design.outcome is Outcome.NONE:
        return Preparation(design=design, features=features)
    if design.outcome is Outcome.VALUES:
        traits = model_traits(model)
        mean, scale = spread(outcomes) if traits.link is Link.IDENTITY else (0.0, 1.0)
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
    classes = design.classes or in_order(counts)
    if design.positive is not None or design.outcome is Outcome.SURVIVAL:
        classes = (NO, YES)
    if len(classes) == 2:  # if a site names only one class, its remaining rows have the other
        first, second = classes
        for site in sites:
            if len(site.summary.outcome.levels) == 1:
                (reported,) = site.summary.outcome.levels
                other_class = second if reported.key == first else first
                counts[other_class] += max(site.summary.rows - reported.rows, 0)
    return Preparation(
        design=design,
        features=features,
        classes=classes,
        class_weights=_class_weights(design, classes, counts),
        is_raw=is_raw,
    )


def _class_weights(design: Design, classes: Sequence[str], counts: Counter[str]) -> tuple[float, ...] | None:
    if design.is_balanced:  # each class gets the same total weight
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
        stated = (key_among(level, counts) for level in (design.order or {}).get(key, ()))
        levels = tuple(dict.fromkeys([*filter(counts.__contains__, stated), *in_order(counts)]))
        other = (OTHER,) if any(part.has_unknown for part in parts) else ()
        reference = design.reference.get(key)
        reference_first = sorted(levels, key=lambda level: level != reference)
        most_frequent = max(levels, key=lambda level: counts[level], default=None)
        feature = Feature(key=key, levels=(*reference_first, *other), usual=most_frequent)
        is_binary = len(levels) == 2 and not other and all(counts.values())
        if not is_binary:
            return feature
        # The indicator is standardised, so that two words train as fast as the same column written as 0 and 1.
        _, indicated_level = reference_first
        share = counts[indicated_level] / counts.total()
        return feature.model_copy(update={"mean": share, "scale": math.sqrt(share * (1 - share))})
    mean, scale = spread(parts)
    is_constant = scale == 0 and not any(part.hides_values for part in parts)
    if is_constant and design.outcome is not Outcome.NONE:
        return Feature(key=key, levels=())  # which gives no input
    if scale == 0:  # values are divided by the scale
        scale = math.fabs(mean) or 1.0
    return Feature(key=key, mean=mean, scale=scale)
