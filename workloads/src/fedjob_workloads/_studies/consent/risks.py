"""Tell a site's people what a study that their policy allows can still reveal, with masks and without."""

from collections.abc import Iterator

from fedjob_workloads._studies.consent.fits import fits_of_plan
from fedjob_workloads._studies.consent.rules import omitting_sites
from fedjob_workloads._studies.schemas.inputs import InputKind, study_inputs
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.tree import SITE


def risks_of(study: StudyParameters, *, is_masked: bool) -> list[str]:
    """Return each sentence once. ``is_masked`` is true under secure aggregation."""
    lines: list[str] = []
    for _, fit in fits_of_plan(study):
        if is_masked:
            lines += _despite_masks(fit)
        if any(each.kind is InputKind.SUBSET_COLUMN for each in study_inputs(fit)):
            lines.append("The check of the subset's columns also describes the patients whom the subset excludes.")
    if not is_masked:
        lines += _revealed_counts(study)
    return list(dict.fromkeys(lines))


def _despite_masks(fit: Selection) -> Iterator[str]:
    """Name the ways in which the totals of a regression show one site's part."""
    settings = fit.parameters
    if fit.formula.has_site_term or fit.formula.has_random_intercept:
        yield f"With {SITE} in the formula, the totals can show this site's own sums of outcome and columns."
    elif any(node.is_constant(SITE) for node in settings.formula.walk()):  # as in strata(.site)
        yield (
            f"Adjusting for {SITE} shows how widely the sites' means are spread. Of only three sites, one may work "
            "out the others' means of outcome and columns, unless a project pools a logistic model."
        )
    if setting := omitting_sites(settings):
        yield f"With {setting}, the totals with and without a site show its own sums, despite the masks."
    if settings.site_estimates:
        yield f"If the policy allows estimates by site, this site's effect of {settings.by} shows despite the masks."


def _revealed_counts(study: StudyParameters) -> Iterator[str]:
    lead = "The coordinator learns this site's exact number of complete rows"
    if study.models:
        yield f"{lead} for each model, and how many rows any of them uses. That can show how the models overlap."
    yield from (f"{lead} with {model.subset.text}." for model in study.plan.values() if model.subset)
