"""Answer the command line's questions about a study before it starts.

`DRAFT` takes every ``fedjob init`` with ``--formula``, for files on this machine or for a federation's catalogue of
offered columns. It also adds to the checks of any study's manifest.

A rehearsal has the survey and the census. ``request.study`` has the options of a study, and is empty for other jobs.
"""

import shlex
from collections.abc import Collection, Mapping
from typing import Any, Final

from typing_extensions import override

from fedjob._errors import UsageError
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._observer import option
from fedjob_operator._api.problems import Problem, field_names
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._federation.units import Columns
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.drafting.column_use import column_use
from fedjob_workloads._studies.drafting.declarations import missing_declarations
from fedjob_workloads._studies.drafting.groups import may_compute_groups
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._tables.drafting.request import Draft, ExamplesRequest, OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.drafting.workload import ColumnUse, TableDraft
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal


class StudyDrafting(TableDraft):
    """Drafts and checks the manifests of studies."""

    @override
    def argument_names(self) -> Collection[str]:
        return field_names(StudyParameters)

    @override
    def arguments_in_full(self, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
        return as_in_manifest(arguments)

    @override
    def column_use(self, request: TablesRequest, columns: Collection[str]) -> ColumnUse | None:
        return column_use(request, columns) if request.study else None

    @override
    def check_request(self, request: TablesRequest) -> None:
        if family_traits(request.model).has_thresholds and not request.study:
            remedy = f"write one such as {option('--formula')} 'grade ~ arm + age', without {option('--label')}"
            raise UsageError(f"the model {request.model} needs a formula; {remedy}")

    @override
    def from_files(self, request: TablesRequest | ExamplesRequest) -> Draft | None:
        if not isinstance(request, TablesRequest) or not request.study:
            return None
        from fedjob_workloads._studies.drafting import files  # noqa: PLC0415 - only for drafts

        return files.draft_study(request)

    @override
    def from_options(self, request: TablesRequest) -> dict[str, Any] | None:
        if not request.study or request.privacy:  # a private study declares the values that its files have
            return None
        if may_compute_groups(request):
            return None
        from fedjob_workloads._studies.drafting.document import formula_document  # noqa: PLC0415 - imports NumPy

        document, _notes, _study = formula_document(request, len(request.tables))
        return document

    @override
    def from_catalogue(
        self, request: TablesRequest | OfferedExamplesRequest, source: CatalogueSource
    ) -> FederationDraft | None:
        if not isinstance(request, TablesRequest) or not request.study:
            return None
        from fedjob_workloads._studies.drafting import catalogue  # noqa: PLC0415 - only for drafts

        return catalogue.draft_study(request, source)

    @override
    def survey_errors(self, spec: FederatedJobSpec, rehearsal: Rehearsal) -> list[str]:
        secure = secure_aggregation(spec.privacy)
        sites_with_rows = sum(site.summary.rows > 0 for site in rehearsal.survey.sites)
        if rehearsal.census is None or secure is None or sites_with_rows >= secure.min_parties:
            return []
        need = f"secure aggregation needs {secure.min_parties} sites with complete rows in the subset"
        return [f"{need}, but there are {sites_with_rows}; widen the subset, or add sites"]

    @override
    def compared_columns(self, config: ClientConfig, used: set[str]) -> set[str]:
        return {key for selection in _study_at_site(config).selections(used).values() for key in selection.read}

    @override
    def missing_column_remedy(self, config: ClientConfig, used: set[str], key: str) -> str | None:
        """Say how a site offers a missing column, if that is the one in ``cluster()``."""
        clusters = (selection.formula.cluster for selection in _study_at_site(config).selections(used).values())
        cluster = next((node for node in clusters if node and node.kind == "Column" and key in node.columns), None)
        if cluster is None:
            return None
        setting = shlex.quote(f"data.{config.data.name}.offer.{cluster.name}.kind=Identifier")
        return f"to offer it for cluster(), the site runs `fedjob-client set {setting}`"

    @override
    def catalogue_problems(self, config: ClientConfig, columns: Columns) -> list[Problem]:
        for derived in _study_at_site(config).derived:
            if name_key(derived.alias) in columns:
                problem = f"a site already has a column {derived.alias!r}; choose another name"
                return [Problem("spec.strategy.parameters.derived", problem)]
        if config.privacy is None:
            return []
        if entries := ", ".join(missing_declarations(_study_at_site(config), config, columns)):
            return [Problem("spec.privacy.columns", f"must list all that the study uses; add {entries}")]
        return []

    @override
    def title(self, spec: FederatedJobSpec, clients: int | str) -> str:
        study = StudyParameters.model_validate(spec.strategy.parameters)
        models = f", {len(study.plan)} models" if study.models else ""
        return f"{study.formula.text}{models}, {clients} sites"

    @override
    def noted_settings(self, spec: FederatedJobSpec) -> StudyParameters:
        return StudyParameters.model_validate(spec.strategy.parameters)

    @override
    def site_instructions(self, data_names: Collection[str]) -> list[str]:
        files = ", ".join(f"{name}: {{name: table, path: FILE}}" for name in sorted(data_names))
        return [
            f"a site.yaml for this study: {{algorithms: [Study], statistics: {{}}, data: {{{files}}}}}",
            "`fedjob-client check` with the manifest and that policy shows what a site sends, or what it has to allow",
        ]


def _study_at_site(config: ClientConfig) -> StudyParameters:
    return StudyParameters.model_validate(config.site_algorithm.parameters)


DRAFT: Final = StudyDrafting()
