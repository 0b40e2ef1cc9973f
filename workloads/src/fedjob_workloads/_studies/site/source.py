"""Open a client's table for a study, under the permissions of the site's policy.

The client creates one `StudySource` when it loads the job. In each round, the source hands the algorithm the frame.

The *limits* are the site's smallest numbers of patients. A client that the job starts itself has no policy, and so no
offer.
"""

from collections.abc import Iterable, Mapping
from functools import cached_property

from pydantic import ValidationError
from typing_extensions import override

from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import SettingsError
from fedjob_protocol._privacy.settings import DeclaredColumn, secure_aggregation
from fedjob_protocol._steps.parameters import field_errors
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._studies.design.model_frame import Consent, Frame
from fedjob_workloads._studies.rounds.gate import Gate
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.site.project.lists import judged
from fedjob_workloads._studies.site.strict_rules import ClearedRules, StrictRules
from fedjob_workloads._studies.site.table import StudyTable
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.settings import table_settings
from fedjob_workloads._tables.site.rows import PreparedRows
from fedjob_workloads._tables.site.source import TableJob, TableSource


class StudyRows(PreparedRows):
    """The object that the algorithm of a study sees as ``site.table``."""

    frames: Mapping[str, Frame]
    min_parties: int
    gate: Gate


class StudySource(TableSource):
    """Reads a `StudyTable`. Raises `SettingsError` if the study's parameters are invalid."""

    def __init__(self, job: TableJob) -> None:
        super().__init__(job)
        self._study = _study_of(job)
        # The job's owner has this file anyway. So a level may be rare, and the subset may leave no row here.
        is_started_by_job = self.limits == OWN_CLIENT
        if is_started_by_job:
            self.limits = self.limits.model_copy(update={"min_rows": 0, "min_cell": 1})
        self.strict_rules: StrictRules | None = None
        if self.offer:
            settings = table_settings(self.config.data)
            if self.clearance and (self.clearance.is_pooled or self.clearance.is_exception):
                self.strict_rules = ClearedRules(self.offer, self.limits, settings, self.clearance)
            else:
                self.strict_rules = StrictRules(self.offer, self.limits, settings)

    @cached_property
    @override
    def site(self) -> StudyTable:
        screen = self.strict_rules.screen if self.strict_rules else None
        consent = self._consent()
        gate = Gate(self._study, consent, judged(self.clearance))
        site = StudyTable(self.config, self._study, consent, gate, self.context.shared_data, screen)
        if self.config.privacy:  # masked sums are added by position, so all sites take the manifest's order
            declared_keys = [name_key(column.name) for column in self.config.privacy.columns or ()]
            site.features.sort(key=lambda column: declared_keys.index(column.key))
        return site

    @property
    @override
    def declared_columns(self) -> tuple[DeclaredColumn, ...]:
        """The entries of ``privacy.columns`` that the study uses."""
        declared = super().declared_columns
        if not declared:
            return ()
        surveyed_keys = {column.key for column in self.site.features}
        return tuple(column for column in declared if name_key(column.name) in surveyed_keys)

    @override
    def substitutions(self, preparation: Preparation) -> Iterable[str]:
        """Return nothing, since a study neither fills missing values nor joins categories."""
        return ()

    @override
    def algorithm_view(self, rows: Rows, preparation: Preparation, dataset: Dataset | None) -> StudyRows:
        view = StudyRows(rows, preparation, dataset, self.family)
        view.frames = self.site.frames
        view.gate = self.site.gate
        secure = secure_aggregation(self.config.privacy)
        view.min_parties = secure.min_parties if secure else 0
        return view

    @override
    def _corrected_kinds(self, preparation: Preparation) -> None:
        """Never read the file again with the server's kinds of columns: the rules have checked the first reading."""

    def _consent(self) -> Consent:
        min_cell = self.limits.smallest_group
        is_masked = secure_aggregation(self.config.privacy) is not None
        if self.offer is None:
            return Consent(min_cell=min_cell, is_masked=is_masked, clearance=self.clearance)
        return Consent(
            min_cell=min_cell,
            event_times=self.limits.allow_event_times,
            site_estimates=self.offer.allows_site_estimates,
            quantiles=self.limits.allow_quantiles,
            is_masked=is_masked,
            clearance=self.clearance,
        )


def _study_of(job: TableJob) -> StudyParameters:
    algorithm: object = job.algorithm
    if isinstance(algorithm, StudyParameters):  # a simulation passes the algorithm, which inherits from its parameters
        return algorithm
    try:
        return StudyParameters.model_validate(job.config.site_algorithm.parameters)
    except ValidationError as error:
        raise SettingsError(field_errors(error, "strategy", "parameters")) from None
