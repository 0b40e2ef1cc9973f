"""Describe the project of a job in its report: whom the project's sample leaves out, and on which terms the job ran.

The sample is frozen once for all analyses of the project, and its counts come from the survey. A project of two sites
has no clearance.
"""

from collections import Counter
from collections.abc import Iterator
from datetime import date

from fedjob_operator._api.resolve import project_of
from fedjob_operator._report.document import ProjectSample
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.suppression import is_small, shown_causes


def project_sample(results: JobResults, min_count: int) -> ProjectSample | None:
    """Return the job's project, without the counts below ``min_count``."""
    name = project_of(results.job.spec)
    samples = [site.summary.sample for site in results.survey.sites if site.summary.sample]
    if name is None or not samples:
        return None

    def shown(rows: int) -> int | None:
        return None if is_small(rows, min_count) else rows

    incomplete = sum(sample.incomplete for sample in samples)
    missing = sum((Counter(sample.missing) for sample in samples), start=Counter[str]())
    return ProjectSample(
        name=name,
        subset=samples[0].subset,
        complete=tuple(samples[0].missing),
        outside_subset=shown(sum(sample.outside_subset for sample in samples)),
        incomplete=shown(incomplete),
        missing=shown_causes(missing, incomplete, min_count),
        few_gaps=shown(sum(sample.few_gaps for sample in samples)),
        withdrawn=shown(sum(sample.withdrawn for sample in samples)),
        is_exception=(results.clearance or samples[0]).is_exception,
    )


def project_notes(results: JobResults, project: ProjectSample | None) -> Iterator[str]:
    """Say why this report may differ from the project's others."""
    if project is None:
        return
    if project.few_gaps != 0:
        yield (
            "sites have left out the few patients who lack a value of some listed model, also where this model does "
            "not need it; the estimates can differ from those of all patients"
        )
    if project.withdrawn != 0:
        yield (
            "patients have withdrawn from the project, and sites may have left out many more to hide the change; "
            "these are drawn at random, but estimates shift, and can be biased since those sites now weigh less; "
            "earlier reports may describe more rows"
        )
    elif results.clearance and results.clearance.has_changed_cohort:
        yield "the project's sample has changed since its first analysis, so earlier reports may describe other rows"


def project_warnings(results: JobResults, project: ProjectSample | None) -> Iterator[str]:
    """Warn of a sample without the newest patients, and of an exception, whose estimates may describe few."""
    if results.clearance and (epoch := results.clearance.last_epoch) is not None:
        refresh = f"a refresh after {date.fromordinal(epoch)}" if epoch else "a refresh"
        yield (
            f"the patients whom {refresh} has added are left out, since the project's rules do not allow this analysis "
            "with them yet; other analyses may include them; refresh again when the sites have more patients"
        )
    if project and project.is_exception:
        yield (
            "the sites have granted an exception from the project's rules on small groups; "
            "the results may describe few patients, so check them before you pass them on"
        )


def project_methods(project: ProjectSample | None, min_count: int) -> Iterator[str]:
    """Describe the project's sample for the section "Methods"."""
    if project is None:
        return

    def observations(rows: int | None) -> str:
        return f"fewer than {min_count} observations" if rows is None else f"{rows:,} observations"

    yield f"The analysis was part of the project {project.name}, whose sample was fixed beforehand."
    if project.subset:
        yield f"That sample required {project.subset}, which excluded {observations(project.outside_subset)}."
    if project.complete:
        yield f"It required values of {', '.join(project.complete)}, which excluded {observations(project.incomplete)}."
    if project.few_gaps != 0:
        yield (
            "Where only a few patients of a site lacked values that one of the project's planned models required, "
            f"they were left out of all its analyses to protect them. This excluded {observations(project.few_gaps)}."
        )
    if project.withdrawn != 0:
        yield (
            f"After withdrawals of consent, the sites removed {observations(project.withdrawn)}, "
            "including those of any patients who were drawn at random and left out to hide the change. "
            "This lowers precision and can bias the estimates."
        )
    if project.is_exception:
        yield "For this analysis, all sites granted an exception from the project's rules on small groups."
