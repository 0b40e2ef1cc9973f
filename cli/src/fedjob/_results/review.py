"""Check a job before it runs, for ``fedjob validate`` and `Job.validate`.

The checks of scripts, federations and privacy import much, so they are loaded only for the jobs that have these.
"""

# ruff: noqa: PLC0415

from pathlib import Path
from typing import TYPE_CHECKING, Final

from fedjob._errors import FedjobError
from fedjob._local.checkout import working_folder
from fedjob._local.code import Code
from fedjob._manifest.requirements import missing_requirements
from fedjob._manifest.traits import probed
from fedjob._manifest.validation import validated
from fedjob._observer import inform, warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import federation_of, scripts_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._registry.references import traits_line

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster
    from fedjob._results.privacy_forecast import Forecast

UNCHECKED_CATALOGUE: Final = "the catalogue was not checked"


def review(
    written: FederatedJob, code: Code, home: Path, cluster: "Cluster | None"
) -> tuple[list[Problem], "Forecast | None"]:
    """Return the problems that prevent a run on this machine, and the privacy budget that the job would spend.

    Args:
        written: The job as its manifest has it, after `checked_out`.
        code: The user's code, likewise.
        home: The manifest's folder.
        cluster: The cluster of the job's federation, if it is on one.

    Raises:
        FedjobError: If the job can run neither here nor on a cluster.
    """
    missing = missing_requirements(written, code)
    folder = working_folder(written, code, home)
    job, problems = probed(written, code, folder)  # adds the algorithm's traits
    problems = [*missing, *problems]
    with code.import_path() as path:
        problems += validated(job, folder, path)
    if scripts_of(job.spec):
        from fedjob._cluster.code.script_reading import warn_of_missing_lines

        warn_of_missing_lines(job.spec, code)
    if (federation := federation_of(job.spec)) is not None:
        job, unchecked = _with_sites(job, federation, code, home, cluster)
        problems += unchecked
    if job.spec.strategy.traits and not written.spec.strategy.traits:
        inform(f"note: for kubectl apply, write below spec.strategy: `{traits_line(job.spec.strategy.traits)}`")
    if job.spec.privacy is None:
        return problems, None
    from fedjob._manifest.privacy_warnings import privacy_warnings
    from fedjob._results.privacy_forecast import forecast, tell

    if budget := forecast(written, home):
        tell(budget)
    for line in privacy_warnings(job.spec):
        warn(f"warning: {line}")
    return problems, budget


def _with_sites(
    job: FederatedJob, federation: str, code: Code, home: Path, cluster: "Cluster | None"
) -> tuple[FederatedJob, list[Problem]]:
    """Compare a job with the catalogue, and return it with its sites; with a problem instead if no hub answers."""
    from fedjob._federation.checks import CatalogueComparison, check_offers
    from fedjob._federation.folder import NO_HUB
    from fedjob._federation.hub import find_hub
    from fedjob._federation.project_offers import offers_for

    try:
        offers = offers_for(job.spec, find_hub(federation, cluster, home))
    except FedjobError as error:
        if error.reason != NO_HUB:
            raise
        return job, [Problem("spec.clientGroups", f"{UNCHECKED_CATALOGUE}: {error.message}")]
    check_offers(job, offers, code)
    return CatalogueComparison(job, offers).job, []
