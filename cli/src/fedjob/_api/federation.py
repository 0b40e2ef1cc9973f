"""The class `Federation` of the Python API: the commands of ``fedjob federation`` as methods.

The coordinator uses it to invite sites, to read the catalogue, and to draft jobs from that. A researcher uses it to
open a project. Each call asks the hub.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Unpack

from typing_extensions import override

from fedjob._api.arguments import ClusterArguments, StrPath, cluster_of, plan_of
from fedjob._api.display import heading
from fedjob._api.job import Job
from fedjob._api.project import Project
from fedjob._api.records import Records
from fedjob._api.run import Run
from fedjob._engine.submitted import check_federation, hand_over
from fedjob._errors import FedjobError, UsageError
from fedjob._federation.hub import Hub, running_hub
from fedjob._federation.invitations import write_invitations, write_researcher_invitations
from fedjob._federation.overview import column_rows, job_lines, site_rows, term_lines
from fedjob._federation.projects import access_beside, as_researcher, is_only_researcher
from fedjob._federation.proposal_file import read_proposal
from fedjob._local.locations import local_path
from fedjob._manifest.request import CatalogueSource
from fedjob._observer import observer, warn
from fedjob._tables import table_commands
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol._federation.catalogue import Catalogue


class Federation:
    """A group of sites that have joined a hub, the federation's server. Calls read the hub's current state.

    Args:
        name: Name of the federation, as in `fedjob federation serve`. Its folder is searched for in the current folder
            and its parents. A researcher needs no folder, only `fedjob federation login`, and can call only `project`.
        **where: Any of the `ClusterArguments` selects the resource `Federation` on a cluster instead.
    """

    name: str
    """Name of the federation."""

    def __init__(self, name: str, **where: Unpack[ClusterArguments]) -> None:
        self.name = name
        self._where = where
        self._own_hub: Hub | None = None
        if where or not is_only_researcher(name):
            self._own_hub = running_hub(name, cluster_of(where) if where else None)

    @property
    def _hub(self) -> Hub:
        if self._own_hub is None:
            raise UsageError(f"only the coordinator of {self.name} can do that; as a researcher, use project(NAME)")
        return self._own_hub

    def project(self, name: str) -> Project:
        """Open a [project](../consortium/projects.md), as the researcher who has logged in or else as `coordinator`."""
        if self._own_hub is None:
            return Project(as_researcher(self.name), name)
        return Project(access_beside(self._own_hub, name), name)

    def propose(self, file: StrPath) -> Project:
        """Ask the sites to approve the project in a YAML file, or its amendment."""
        view = self._hub.propose(read_proposal(local_path(file)))
        return self.project(view.project.name)

    def sites(self) -> Records[FederationView]:
        """Return a record for each site: its state, its data, and whether it has confirmed the keys."""
        view = self._hub.view()
        return Records(site_rows(view, self._hub.catalogue()), details=view, notes=job_lines(view))

    def catalogue(self) -> Records[Catalogue]:
        """Return a record for each offered column, or several if sites differ. `notes` has the sites' policies."""
        catalogue = self._hub.catalogue()
        return Records(column_rows(catalogue), details=catalogue, notes=term_lines(catalogue))

    def invite(self, *sites: str, out: StrPath = ".", researcher: str | None = None) -> list[Path]:
        """Write `SITE.invitation` to the folder `out`, and return the files. Anyone who has one can join with it.

        With `researcher`, write that person's invitation for `fedjob federation login`.
        """
        folder = local_path(out).absolute()
        invitations = list(write_invitations(self._hub, sites, folder))
        if researcher is not None:
            invitations += write_researcher_invitations(self._hub, [researcher], folder)
        for invitation in invitations:
            if invitation.note:
                warn(invitation.note)
        return [invitation.file for invitation in invitations]

    def remove(self, *sites: str, researcher: str | None = None, project: str | None = None) -> None:
        """Remove sites or a `researcher`, or end a `project` for good, with immediate effect.

        Jobs that need these sites fail. The remaining sites have to confirm the new list of keys.
        """
        self._hub.remove(*sites)
        if researcher is not None:
            self._hub.remove_researcher(researcher)
        if project is not None:
            self._hub.end_project(project)

    def rotate(self) -> None:
        """Replace the hub's key and certificate authority. The sites accept the new key automatically."""
        self._hub.rotate()

    def job(  # noqa: PLR0913 - the options of the command
        self,
        data: str | None = None,
        *,
        formula: str | None = None,
        name: str = "study",
        model: str | None = None,
        base: str | None = None,
        lora: bool = False,
        secure_aggregation: bool | None = None,
        privacy: Mapping[str, Any] | None = None,
        local_baseline: bool = False,
        **parameters: Any,
    ) -> Job:
        """Create a job from the catalogue, as `fedjob init --federation` does. Its `notes` explain the choices.

        Args:
            data: Name of the dataset. Default: the dataset that the sites offer, if there is only one.
            formula: The model to estimate, as in R: `"outcome ~ arm + age + strata(.site)"`.
            name: Name of the job, which the sites see.
            model: A built-in model. Default: chosen by the outcome.
            base: For images or texts: the pretrained model to [fine-tune](../training/fine-tuning.md). The sites'
                policies must list it.
            lora: With `base`: train small adapters instead of all weights.
            secure_aggregation: Use secure aggregation. Default: true with three or more sites.
            privacy: Further settings for `spec.privacy`.
            local_baseline: Let each site also [train alone](../studies/local-baseline.md), so that the report can
                compare the models.
            **parameters: As for `Job.from_tables`, such as `by` and `subset`, or `label` instead of a formula.
        """
        source = CatalogueSource(federation=self.name, offers=self._hub.offers(), data=data, secure=secure_aggregation)
        arguments = {"formula": formula, "model": model, "base": base, "lora": lora, "privacy": privacy, **parameters}
        return Job._drafted(table_commands().draft_offered(source, arguments), name, local_baseline=local_baseline)

    def submit(self, job: Job) -> Run:
        """Hand a job to `fedjob federation serve`, or to the federation's cluster.

        The job keeps running after this process ends.
        """
        check_federation(job._job, self.name)
        is_on_cluster = bool(self._where)
        if is_on_cluster:
            return job.submit(**self._where)
        plan = plan_of(job.folder, job._code, folder=None, arguments={}, resume=False)
        run_folder = hand_over(job._job, plan, observer().continuation)
        return Run(run_folder, code=job._code)

    @override
    def __repr__(self) -> str:
        return f"<Federation {self.name}>"

    def _repr_html_(self) -> str | None:
        try:
            return heading(f"Federation {self.name}") + self.sites()._repr_html_()
        except FedjobError:
            return None
