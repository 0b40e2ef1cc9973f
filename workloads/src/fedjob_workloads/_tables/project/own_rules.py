"""The rules that a site applies alone to an analysis of a project: those of its policy, and those on its other jobs.

During the screening, they give only flags for a secure sum, since a refusal would name the site. The site's own log
has the cause. A site *gives cover* if its patients may hide those of another site in a total. It gives none if a job
outside the project has *exposed* its sums over the same rows, which could be subtracted.
"""

import logging
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.cohort_state import read_state
from fedjob_client._policy.mandate import ProjectMandate
from fedjob_client.errors import ClientError, RefusedError
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Answer
from fedjob_workloads._tables.schemas.withheld import of_model
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.strict.history import (
    EarlierJobError,
    OtherGapsError,
    OverlapError,
    ProjectUse,
    RowHistory,
    SimilarRowsError,
)
from fedjob_workloads._tables.strict.row_sets import ANALYSED, RowSet

_OVERLAP: Final = (
    "at some site, this project shares patients and columns with another project, and the results of the two could be "
    "subtracted to show single patients; run the analysis in that project, or ask its sites to agree, and to list it "
    "in statistics.allowOverlapWith"
)
_EARLIER_JOB: Final = (
    "at some site, an earlier job has summed some of this project's patients and columns, and the results of the two "
    "could be subtracted to show single patients; propose a project with other patients or columns, or ask the sites "
    "to agree, and to list this project in statistics.allowOverlapWith"
)
_SIMILAR: Final = (
    "at some site, the rows of this analysis or a group of them differ from those of an earlier job by a few "
    "patients, whom a subtraction would show; choose other rows, ask for an exception, or ask the sites to list this "
    "project in statistics.allowOverlapWith"
)
_OTHER_GAPS: Final = (
    "at some site, another job has summed this project's patients since its approval, with other rules for missing "
    "values, and a subtraction would show the few between them; propose the project again under a new name"
)
_HELD_OUT: Final = (
    "at some site, so few patients are held out that a subtraction would show them; hold out more rows, or none"
)

_log = logging.getLogger(__name__)


class OtherJobs(Answer):
    """The result of comparing an analysis with the site's other jobs."""

    is_exposed: bool = False
    objection: str | None = None

    @property
    def flags(self) -> dict[str, bool]:
        """Each possible objection, and whether this site raises it."""
        return {text: text == self.objection for text in (_OVERLAP, _EARLIER_JOB, _SIMILAR, _OTHER_GAPS, _HELD_OUT)}


class OwnRules:
    """Opens the table of one job under the clearances that the screening considers."""

    def __init__(self, project: ProjectMandate, state_dir: Path, loaded: Loaded) -> None:
        self._project = project
        self._state_dir = state_dir
        self._loaded = loaded
        self._opened: dict[Clearance, TableGuard | ClientError] = {}

    @property
    def table(self) -> TableTrainer:
        """The job's table, which is closed until `open`."""
        table = self._loaded.table
        if not isinstance(table, TableTrainer):
            raise RefusedError("project: its analyses need a table; offer the file as one in the site's policy")
        return table

    @property
    def objections(self) -> list[str]:
        """The refusals of the policy's rules so far. Only the site's people may read them."""
        return [str(outcome) for outcome in self._opened.values() if isinstance(outcome, ClientError)]

    def allow(self, clearance: Clearance, model: str, further_models: Sequence[str]) -> bool:
        """Return whether the policy's rules accept the rows of one of the job's models, beside the main one."""
        alone = _without(clearance, (other for other in further_models if other != model))
        return any(isinstance(self._checked(each), TableGuard) for each in (clearance, alone))

    def compare(self, clearance: Clearance, further_models: Sequence[str]) -> OtherJobs:
        """Compare the rows with those of other jobs, and store nothing. Raises `RefusedError` if the disk fails."""
        # A model that this site objects to is either left out for its few patients, or refuses the analysis.
        objectionable = [model for model in further_models if not self.allow(clearance, model, further_models)]
        guard = self._checked(_without(clearance, objectionable))
        if isinstance(guard, ClientError):  # so `allow` refuses the analysis
            return OtherJobs(is_exposed=True)
        site = guard.source.site
        keys = site.usable_keys()
        _, held_out = site.used(keys)
        if site.holds_out and 0 < held_out.patient_count < guard.source.limits.min_cell and not clearance.is_exception:
            return OtherJobs(is_exposed=True, objection=_HELD_OUT)
        file, sets = guard.row_sets(keys)
        history = self._history(guard, gives_cover=False, is_trial=True)
        try:
            history.use(file, sets)
        except OverlapError:
            return OtherJobs(is_exposed=True, objection=_OVERLAP)
        except EarlierJobError:
            return OtherJobs(is_exposed=True, objection=_EARLIER_JOB)
        except OtherGapsError:
            return OtherJobs(is_exposed=True, objection=_OTHER_GAPS)
        except SimilarRowsError:
            return OtherJobs(is_exposed=True, objection=_SIMILAR)
        whole_cohort = RowSet(ANALYSED, np.arange(file.rows))
        return OtherJobs(is_exposed=history.is_exposed(file, [*sets, whole_cohort]))

    def open(self, clearance: Clearance, *, gives_cover: bool) -> None:
        """Store the rows in the site's history, and let the table answer. Raises `ClientError`."""
        if self.table.table_source.clearance == clearance:
            return
        guard = self._checked(clearance)
        if isinstance(guard, ClientError):
            raise guard
        guard.keep_history(self._history(guard, gives_cover=gives_cover, is_trial=False))
        self.table.answer_from(guard)

    def _checked(self, clearance: Clearance) -> TableGuard | ClientError:
        if clearance not in self._opened:
            try:
                self._opened[clearance] = self.table.checked_under(clearance)
            except ClientError as error:
                route = "with pooled counts" if clearance.is_pooled else "by site"
                _log.warning("this site objects to the analysis %s: %s", route, error)
                self._opened[clearance] = error
        return self._opened[clearance]

    def _history(self, guard: TableGuard, *, gives_cover: bool, is_trial: bool) -> RowHistory:
        source = guard.source
        assert source.offer is not None
        limits = source.limits
        if source.clearance and source.clearance.is_exception:
            limits = limits.model_copy(update={"allow_similar_rows": True})
        document = self._project.document
        state = read_state(self._project.folder)
        use = ProjectUse(
            key=digest_of("project of", document.hub, document.name),
            name=document.name,
            columns=tuple(sorted(map(name_key, document.columns))),
            gaps=state.gaps if state else (),
            gives_cover=gives_cover,
            is_in_ledger=source.site.design.has_formula,
        )
        return RowHistory(
            folder=self._state_dir,
            job=source.config.job_name,
            offer=source.offer,
            limits=limits,
            is_trial=is_trial,
            project=use,
        )


def _without(clearance: Clearance, models: Iterable[str]) -> Clearance:
    return clearance.model_copy(update={"withheld": (*clearance.withheld, *map(of_model, models))})
