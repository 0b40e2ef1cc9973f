"""Answer the screening of one analysis.

The site first tells its terms. The hub returns the strictest of all sites, and then the totals of each secure sum;
together they are the *transcript*. From it, every site derives the same verdict, and the same next ledger. A
*trial* ends with that verdict, and writes only to its own copy of the project's history.

After a crash, the hub asks everything again, and a sum must get the same input as before. Other jobs may have changed
the site's histories by then. So all that the answers depend on is in a file of the job before it is first used.
"""

import logging
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.cohort_state import check_cohort, epoch_of
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.project_history import LedgerEntry, ProjectHistory, stored_safely
from fedjob_client.errors import RefusedError
from fedjob_protocol._messages.screening_api import AskedCounts, ScreeningStep, ScreeningTerms, Transcript
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol.wire import MAX_MESSAGE, Answer
from fedjob_workloads._tables.pooled.exchange import Verdict
from fedjob_workloads._tables.pooled.judge import judge
from fedjob_workloads._tables.pooled.ledger import Ledger
from fedjob_workloads._tables.pooled.refresh import EarlierAnalysis, epoch_to_fall_back_on, judge_without_refresh
from fedjob_workloads._tables.pooled.submission import Analysis, CohortRows, Terms
from fedjob_workloads._tables.project.own_rules import OtherJobs, OwnRules
from fedjob_workloads._tables.project.replay import Integers, Outcome, Replay, with_fallback, with_objections
from fedjob_workloads._tables.reading.frozen import Cohort, load_cohort
from fedjob_workloads._tables.site.workload import cohort_rows

_NOT_ACCEPTED: Final = "project: the sites have not accepted this analysis, so no sum leaves; upgrade the hub"

_log = logging.getLogger(__name__)


class _JobRecord(Answer):
    """The state of one job's screening."""

    own_terms: ScreeningTerms
    entries: tuple[LedgerEntry, ...]
    """The site's committed ledger and its pending one, when the job took its turn."""
    terms: ScreeningTerms | None = None
    other_jobs: OtherJobs = OtherJobs()
    without_refresh: OtherJobs = OtherJobs()
    """Like `other_jobs`, for the rows of an earlier epoch."""
    acceptance: ScreeningStep | None = None
    gives_cover: bool = False
    """True if this site's patients may hide those of others in the accepted analysis."""
    is_committed: bool = False


class SiteScreening:
    """Implements `fedjob_protocol._statistics.interface.Screener`. Methods raise `ClientError`."""

    def __init__(self, mandate: Mandate, state_dir: Path, loaded: Loaded) -> None:
        assert mandate.project is not None
        self._project = mandate.project
        # The hub chooses a job's id, so that alone must not lead to the record or the turn of another analysis.
        self._job = digest_of("screened", mandate.analysis.digest, mandate.project.cohort)
        self._analysis_digest = mandate.analysis.digest
        self._file = mandate.folder / f"screening-{self._job[-32:]}.json"
        self._history = ProjectHistory(mandate.project.folder)
        if mandate.project.trial:
            self._history = self._history.copy_for(mandate.project.trial)
        self.own_rules = OwnRules(mandate.project, state_dir, loaded)
        self._replay: Replay | None = None

    def next_step(self, transcript: Transcript) -> ScreeningStep:
        """Return the site's terms for an empty transcript, and otherwise what follows from the totals."""
        if transcript.terms is None:
            return self._begin()
        step = self._step_after(transcript)
        if isinstance(step, list):
            return ScreeningStep(size=len(step))
        if isinstance(step, str):
            return self._refusal(step)
        if step.refusal is None:
            return self._accept(transcript, step)
        if step.is_paused:
            self._history.pause(step.refusal)
        return self._refusal(step.refusal)

    def counts(self, asked: AskedCounts) -> Integers:
        """Return the site's part of the next secure sum."""
        step = self._step_after(asked.transcript)
        if not isinstance(step, list) or len(step) != asked.size:
            raise RefusedError("project: this site has no such counts; use the same version everywhere")
        return step

    def open_for_survey(self, digest: str | None) -> None:
        """Open the table for a survey in which all sites sign this digest of the verdict."""
        acceptance = self._begun.acceptance
        if acceptance is None or acceptance.digest != digest:
            raise RefusedError(_NOT_ACCEPTED)
        self._open(acceptance)

    def commit(self) -> None:
        """Enter the accepted analysis into the project's history for good."""
        record = self._begun
        if record.acceptance is None:
            raise RefusedError(_NOT_ACCEPTED)
        if not record.is_committed:
            self._history.commit(self._job)
            self._change(is_committed=True)

    def open_committed(self) -> None:
        """Open the table for any task after the survey."""
        record = self._begun
        if record.acceptance is None or not record.is_committed:
            raise RefusedError(_NOT_ACCEPTED)
        self._open(record.acceptance)

    def _begin(self) -> ScreeningStep:
        """Take the project's turn, unless this job has had it."""
        if self._record is not None:
            return ScreeningStep(terms=self._record.own_terms)
        source = self.own_rules.table.table_source
        assert source.offer is not None
        self._rows  # noqa: B018 - a fault of the cohort is this site's own, and not one of the analysis
        try:
            self._analysis  # noqa: B018
        except RefusedError as error:  # it follows from the request alone, so all sites agree
            return self._refusal(str(error))
        history = self._history.take_turn(self._job)
        entries = tuple(filter(None, (history.committed, history.pending)))
        own_terms = ScreeningTerms(
            project=self._project.document.digest,
            sequence=history.committed.sequence,
            ledger=history.committed.digest,
            min_cell=source.limits.min_cell,
            min_rows=source.limits.min_rows,
            max_parameter_ratio=source.limits.max_parameter_ratio,
            has_changed=any(entry.cohort not in (None, self._cohort_mark) for entry in entries),
            accepts_change=history.accepts_change,
            is_exception=self._project.is_exception,
        )
        self._store(_JobRecord(own_terms=own_terms, entries=entries))
        return ScreeningStep(terms=own_terms)

    def _step_after(self, transcript: Transcript) -> Integers | Outcome:
        record = self._begun
        terms = transcript.terms
        if not record.is_committed:
            self._history.check_turn(self._job)
        if terms is None or record.own_terms.joined(terms) != terms or record.terms not in (None, terms):
            problem = "the hub's terms do not include this site's limits, history or revision of the project"
            raise RefusedError(f"project: {problem}; check that all sites have approved the same revision")
        if self._replay is None:
            self._replay = self._new_replay(terms)
        return self._replay.after(transcript.totals)

    def _new_replay(self, terms: ScreeningTerms) -> Replay:
        base = self._base(terms)
        with stored_safely():
            ledger = Ledger.model_validate_json(base.ledger) if base.ledger else Ledger()
        if self._project.trial and not base.ledger:
            ledger = ledger.with_fields(is_tentative=True)
        epoch = None if terms.is_exception else epoch_to_fall_back_on(ledger, self._analysis, self._rows.epoch)
        if self._begun.terms is None:
            without_refresh = OtherJobs() if epoch is None else self._compared(terms, epoch)
            self._change(terms=terms, other_jobs=self._compared(terms, None), without_refresh=without_refresh)

        rules = judge(ledger, self._analysis, self._rows, self._conditions(terms, None))
        on_all_rows = with_objections(rules, self._other_jobs(None).flags)
        if epoch is None:
            return Replay(on_all_rows)
        rules = judge_without_refresh(ledger, self._analysis_until(epoch), self._rows, self._conditions(terms, epoch))
        return Replay(with_fallback(on_all_rows, with_objections(rules, self._other_jobs(epoch).flags)))

    def _compared(self, terms: ScreeningTerms, last_epoch: int | None) -> OtherJobs:
        clearance = self._clearance(terms, last_epoch, is_pooled=True)
        found = self.own_rules.compare(clearance, self._analysis.further_models)
        return OtherJobs(is_exposed=found.is_exposed or self._base(terms).is_exposed, objection=found.objection)

    def _other_jobs(self, last_epoch: int | None) -> OtherJobs:
        return self._begun.other_jobs if last_epoch is None else self._begun.without_refresh

    def _conditions(self, terms: ScreeningTerms, last_epoch: int | None) -> Terms:
        def local_ok(is_pooled: bool, model: str) -> bool:  # noqa: FBT001 - a callable has no keywords
            clearance = self._clearance(terms, last_epoch, is_pooled=is_pooled)
            return self.own_rules.allow(clearance, model, self._analysis.further_models)

        return Terms(
            min_cell=terms.min_cell,
            min_rows=terms.min_rows,
            max_parameter_ratio=terms.max_parameter_ratio,
            gives_cover=not self._other_jobs(last_epoch).is_exposed,
            local_ok=local_ok,
            is_exception=terms.is_exception,
            has_changed=terms.has_changed,
            is_resumed=terms.accepts_change,
        )

    def _base(self, terms: ScreeningTerms) -> LedgerEntry:
        """Return the newest entry that any site has committed."""
        for entry in self._begun.entries:
            if (entry.sequence, entry.digest) == (terms.sequence, terms.ledger):
                return entry
        remedy = "restore the newest copy of the site's state folder, or propose a new project"
        raise RefusedError(f"project: this site has lost a part of the project's history; {remedy}")

    def _clearance(
        self, terms: ScreeningTerms, last_epoch: int | None, *, is_pooled: bool, withheld: tuple[str, ...] = ()
    ) -> Clearance:
        return Clearance(
            is_pooled=is_pooled,
            withheld=withheld,
            min_cell=terms.min_cell,
            is_exception=terms.is_exception,
            has_changed_cohort=terms.has_changed or self._base(terms).has_changed_cohort,
            last_epoch=last_epoch,
        )

    def _accept(self, transcript: Transcript, verdict: Verdict) -> ScreeningStep:
        """Store the new ledger as pending, and the rows in the site's history."""
        record = self._begun
        assert transcript.terms is not None
        base = self._base(transcript.terms)
        clearance = self._clearance(
            transcript.terms, verdict.last_epoch, is_pooled=verdict.is_pooled, withheld=tuple(verdict.withheld)
        )
        entry = LedgerEntry(
            sequence=base.sequence + 1,
            ledger=verdict.ledger.model_dump_json(by_alias=True, exclude_defaults=True),
            has_changed_cohort=clearance.has_changed_cohort,
            cohort=self._cohort_mark,
            is_exposed=self._other_jobs(verdict.last_epoch).is_exposed,
        )
        if self._project.trial:  # without an acceptance, the table stays closed
            self._history.prepare(self._job, base, entry)
            self._history.commit(self._job)
            return ScreeningStep(passes_trial=True)
        acceptance = ScreeningStep(clearance=clearance, digest=digest_of("verdict", transcript, entry.digest))
        if record.acceptance is None:
            self._history.prepare(self._job, base, entry)
            # An analysis by site may still describe further columns by the pooled rule.
            needs_cover = verdict.is_pooled or bool(verdict.ledger.pooled)
            gives_cover = needs_cover and not entry.is_exposed
            self.own_rules.open(clearance, gives_cover=gives_cover)
            self._change(acceptance=acceptance, gives_cover=gives_cover)
        elif record.acceptance != acceptance:
            raise RefusedError("project: the hub has sent other totals before; run the analysis again")
        return acceptance

    def _open(self, acceptance: ScreeningStep) -> None:
        assert acceptance.clearance is not None
        self.own_rules.open(acceptance.clearance, gives_cover=self._begun.gives_cover)

    @cached_property
    def _cohort(self) -> Cohort:
        cohort = load_cohort(self._project.folder)
        check_cohort(self._project.folder, self._project.cohort)
        return cohort

    @property
    def _cohort_mark(self) -> str:
        """A text that changes with the cohort's rows. Its version would also change with a further column."""
        state = self._cohort.state
        return f"{state.rows} rows, {state.flow.left_out} left out"

    @cached_property
    def _rows(self) -> CohortRows:
        document = self._project.document
        return cohort_rows(document, self._cohort.table, self._cohort.since, epoch_of(document))

    @cached_property
    def _analysis(self) -> Analysis:
        return self._analysis_of(self._rows)

    def _analysis_until(self, epoch: int) -> EarlierAnalysis:
        cohort = self._cohort.until(epoch)
        rows = cohort_rows(self._project.document, cohort.table, cohort.since, epoch)
        return EarlierAnalysis(self._analysis_of(rows), rows)

    def _analysis_of(self, rows: CohortRows) -> Analysis:
        table = self.own_rules.table
        return table.workload_part.project_analysis(table.config, self._project.document, rows)

    @cached_property
    def _record(self) -> _JobRecord | None:
        with stored_safely():
            return _JobRecord.model_validate_json(self._file.read_bytes()) if self._file.exists() else None

    @property
    def _begun(self) -> _JobRecord:
        if self._record is None:
            raise RefusedError(_NOT_ACCEPTED)
        return self._record

    def _change(self, **fields: Any) -> None:
        self._store(self._begun.model_copy(update=fields))

    def _store(self, record: _JobRecord) -> None:
        with stored_safely():
            write_durably(self._file, [record.model_dump_json(by_alias=True).encode()])
        self._record = record

    def _refusal(self, text: str) -> ScreeningStep:
        self._history.note_refusal(self._analysis_digest, text[:MAX_MESSAGE])
        _log.warning("the project's sites refuse the analysis: %s", text)
        return ScreeningStep(refusal=text[:MAX_MESSAGE])
