"""The class `Project` of the Python API, with which a researcher runs the analyses that the sites approve.

Each call asks the hub. An analysis is drafted and signed here, and runs as an ordinary job on the coordinator's machine
or cluster.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob._api.arguments import StrPath
from fedjob._api.display import bullets, heading
from fedjob._api.list_trial import judge_before_first_analysis, verdicts
from fedjob._api.records import Records
from fedjob._api.report import Report
from fedjob._errors import FedjobError, ResultError, UsageError
from fedjob._federation.project_overview import (
    analysis_row,
    gap_notes,
    listed_rows,
    project_column_rows,
    project_site_rows,
)
from fedjob._federation.projects import ProjectAccess
from fedjob._federation.request_waiting import RequestWaiter
from fedjob._local.locations import location, written
from fedjob._observer import observer, warn
from fedjob._results.workload import FileFormat, workload_formats
from fedjob._tables import RequestDraft, table_commands
from fedjob_operator._report.transfer import unpacked
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._federation.project_api import ProjectView, RequestView

_MISSING: Final = "missing_SITE is the rounded percentage of missing values, before incomplete rows are left out"


class Project:
    """A [project](../consortium/projects.md), from `Federation.project`. Calls read the hub's current state."""

    name: str
    """Name of the project."""

    def __init__(self, access: ProjectAccess, name: str) -> None:
        self.name = name
        self._access = access
        access.project(name)  # fail now if it does not exist

    def fit(
        self,
        formula: str | None = None,
        *,
        name: str | None = None,
        model: str | None = None,
        privacy: Mapping[str, Any] | None = None,
        local_baseline: bool = False,
        exception: str | None = None,
        timeout: float | None = None,
        **parameters: Any,
    ) -> Report:
        """Run an analysis on the project's sample, and return its report, as `fedjob.fit` does for files.

        An analysis that the project does not list waits for each site's steward. The call then prints for whom,
        through the logger `fedjob`. The analysis goes on if this call is interrupted.

        Before a project's first analysis, this calls `check`, and warns of each refusal. If missing values may have
        caused one, it raises instead, since the project's sample can only be amended until then. A second call goes on.

        Args:
            formula: The model to estimate, as in R: `"outcome ~ arm + age + strata(.site)"`. Or the name of a listed
                analysis. Omit it to predict a `label`.
            name: The beginning of the job's name, which the sites see. Default: the project's name. Without `formula`
                and `label`: the name of a listed analysis.
            model: A built-in model. Default: chosen by the outcome.
            privacy: Only `columns` of `spec.privacy`. The project decides on secure aggregation.
            local_baseline: Must be false: neither studies nor trees have one.
            exception: Your reason for asking each site's steward to allow small groups in this one analysis.
            timeout: Seconds to wait. Default: no limit.
            **parameters: As for `fedjob.fit`, such as `by`, `subset` and `positive`.

        Raises:
            UsageError: If the arguments do not fit the project. Nothing was sent.
            JobFailedError: If the analysis is refused or fails. The message has the cause and a way on.
            WaitTimeoutError: If the time is over. `report` gets the result later.
        """
        waiter = RequestWaiter(self._access, self.name, timeout)
        arguments = {"formula": formula, "model": model, "privacy": privacy, **parameters}
        arguments |= {"name": name, "exception": exception, "local_baseline": local_baseline}
        view = self._access.project(self.name)
        draft = self._draft(view, arguments)
        judge_before_first_analysis(self._access, view, waiter)
        report = self._report(waiter, self._submit(waiter, view, draft, exception), draft.notes)
        for line in report.warnings:
            warn(line)
        return report

    def request(
        self, formula: str | None = None, *, name: str | None = None, exception: str | None = None, **arguments: Any
    ) -> int:
        """Ask for an analysis as `fit` does, but return its number at once. `report` gets its result later.

        Request several that the project does not list, and each steward can approve them in one step.
        """
        view = self._access.project(self.name)
        draft = self._draft(view, {"formula": formula, "name": name, "exception": exception, **arguments})
        return self._submit(RequestWaiter(self._access, self.name, None), view, draft, exception).number

    def check(self, *, timeout: float | None = None) -> Records[None]:
        """Return the sites' verdict on each listed analysis, as if they ran now and in their order. None of them runs.

        The verdict is `Passes`, `Refused` or `Untried`. This waits until all sites have approved the project, which
        needs three or more. It leaves the project's history as it is, so the project can still be amended.
        """
        view = self._access.project(self.name)
        waiter = RequestWaiter(self._access, self.name, timeout)
        return Records(verdicts(self._access, view, waiter), details=None)

    def listed(self) -> Records[None]:
        """Return a record for each analysis in the project's file, with the name by which `fit` runs it."""
        return Records(listed_rows(self._access.project(self.name).project), details=None)

    def columns(self) -> Records[dict[str, Any]]:
        """Return a record for each column, with its shares of missing values. `details` has the project's document."""
        view = self._access.project(self.name)
        derived = [f"analyses can also use {name} = {text}" for name, text in view.project.derived.items()]
        notes = [_MISSING, *derived, *gap_notes(view.project)]
        return Records(project_column_rows(view), view.project.model_dump(mode="json"), notes=notes)

    def sites(self) -> Records[ProjectView]:
        """Return a record for each site: whether it has approved the project, and whether it is connected."""
        view = self._access.project(self.name)
        return Records(project_site_rows(view), details=view)

    def analyses(self) -> Records[None]:
        """Return a record for each analysis that one of the project's researchers has asked for, oldest first."""
        return Records(map(analysis_row, self._access.requests(self.name)), details=None)

    def report(self, number: int, *, timeout: float | None = None) -> Report:
        """Return the report of the analysis with this number in `analyses`. It waits and raises as `fit` does."""
        return self._report(RequestWaiter(self._access, self.name, timeout), self._request(number))

    def save_model(self, number: int, file: StrPath, *, format: str = "safetensors", force: bool = False) -> str:
        """Write the model of an analysis that predicts a `label`, and return the file. A formula gives only a report.

        Args:
            number: The number of the analysis in `analyses`.
            file: A path, or the URL of an object.
            format: `safetensors` (the checkpoint itself), or `xgboost` for trees.
            force: Replace an existing file.
        """
        added_format = _model_format(format, file)
        path = location(file)
        content = self._result(RequestWaiter(self._access, self.name, None), self._request(number), JobFile.MODEL)
        if added_format and added_format.convert_in_project:
            content, notes = added_format.convert_in_project(content, self._access.project(self.name).project.declared)
            for note in notes:
                observer().notify(f"note: {note}")
        refusal = UsageError(f"{path} exists; use force=True to replace it, or another file")
        with written(path, if_exists=None if force else refusal) as target:
            target.write_bytes(content)
        return str(path)

    def cancel(self, number: int) -> None:
        """Stop one of your analyses, unless it has ended."""
        self._access.cancel(self.name, self._request(number))

    def _draft(self, view: ProjectView, arguments: Mapping[str, Any]) -> RequestDraft:
        return table_commands().draft_request(self._access.federation, view, arguments)

    def _submit(
        self, waiter: RequestWaiter, view: ProjectView, draft: RequestDraft, exception: str | None
    ) -> RequestView:
        for line in draft.warnings:
            warn(line)
        submission = self._access.signed(view.project, draft.analysis, draft.subject, exception)
        return waiter.retrying(partial(self._access.submit, self.name, submission))

    def _request(self, number: int) -> RequestView:
        for request in self._access.requests(self.name):
            if request.number == number:
                return request
        raise UsageError(f"{self.name} has no analysis {number!r}; analyses() lists their numbers")

    def _report(self, waiter: RequestWaiter, request: RequestView, notes: Sequence[str] = ()) -> Report:
        content = self._result(waiter, request, JobFile.REPORT_JSON)
        try:
            return Report(unpacked(content), notes)
        except ValueError as error:
            remedy = "use the same version of fedjob as the coordinator"
            raise ResultError(f"the report of analysis {request.number} cannot be read; {remedy}") from error

    def _result(self, waiter: RequestWaiter, request: RequestView, name: JobFile) -> bytes:
        request = waiter.completed(request)
        for info in request.files:
            if info.name == name:
                return waiter.retrying(partial(self._access.file, self.name, request, info))
        raise ResultError(f"analysis {request.number} has no {name}; its estimates are in report({request.number})")

    @override
    def __repr__(self) -> str:
        return f"<Project {self.name} of {self._access.federation}, as {self._access.caller}>"

    def _repr_html_(self) -> str | None:
        try:
            view = self._access.project(self.name)
        except FedjobError:
            return None
        facts = bullets([view.project.purpose, f"until {view.project.until}"])
        return heading(f"Project {self.name}") + facts + Records(project_site_rows(view), None)._repr_html_()


def _model_format(name: str, file: StrPath) -> FileFormat | None:
    """Return a workload's format, or ``None`` for the checkpoint itself; raise `UsageError` unless the file fits."""
    formats: dict[str, FileFormat | None] = {"safetensors": None}
    formats |= {
        other: added
        for other, added in workload_formats().items()
        if isinstance(added, FileFormat) and added.convert_in_project
    }
    if name not in formats:
        raise UsageError(f"a project's model has no format {name!r}; use {' or '.join(formats)}")
    chosen = formats[name]
    ending = Path(f"model{chosen.suffix}").suffix if chosen else ".safetensors"
    if Path(file).suffix.lower() != ending:
        raise UsageError(f"{file} does not end with {ending}; rename it, or set format to {' or '.join(formats)}")
    return chosen
