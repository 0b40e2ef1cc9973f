"""The part ``guard``: a site's member checks the rows of a job, and names its columns in the audit log."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_agent._member.workload import Gate, WorkloadGuard
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.job_columns import column_filter
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol._tables.summary import UNUSABLE
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.project.gate import ProjectGate
from fedjob_workloads._tables.site.site_rules import guard_rows
from fedjob_workloads._tables.site.trainer import TableTrainer, awaits_clearance
from fedjob_workloads._tables.site.workload import trainer_part_of


class TablesGuard(WorkloadGuard):
    """Serves tables, images, texts and arrays."""

    guard_rows = staticmethod(guard_rows)

    @override
    def project_gate(self, mandate: Mandate, state_dir: Path) -> Gate:
        return ProjectGate(mandate, state_dir)

    @override
    def name_columns(self, subject: dict[str, Any], asked: ClientConfig, table: SurveyedTrainer) -> None:
        assert isinstance(table, TableTrainer)
        if awaits_clearance(table):  # the table is closed, so go by the job
            offer = table.table_source.offer
            if offer and offer.offered:
                subject["columns"] = sorted(filter(column_filter(asked), offer.offered))
            return
        if table.has_examples:
            parameters = table.config.data.parameters
            subject["columns"] = [str(parameters[key]) for key in TEXT_COLUMNS if key in parameters] or None
            if parameters.get("label") is not None:
                subject["outcome"] = str(parameters["label"])
            return
        site = table.site
        analysis = subject["analysis"]
        subject["columns"] = trainer_part_of(asked).audited_columns(table)
        if subject["columns"] is None:
            subject["columns"] = [column.key for column in site.features if column.kind not in UNUSABLE]
            subject["outcome"] = site.design.label
            analysis["design"] = site.design.model_dump(mode="json", by_alias=True, exclude_defaults=True)
        # Of dates and identifiers, the server learns only the name and the kind.
        analysis["namedOnly"] = [column.key for column in site.features if column.kind in UNUSABLE]

    @override
    def passed_outputs(self, table: SurveyedTrainer, about: Outgoing) -> Iterable[str] | None:
        assert isinstance(table, TableTrainer)
        gate = None if awaits_clearance(table) else table.site.gate
        return gate.passed(about.purpose or about.round or 0) if gate else None

    @override
    def check_unloaded(self, site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> list[str] | None:
        return trainer_part_of(config).check_unloaded(site, config, state)

    @override
    def check_loaded(self, config: ClientConfig, trainer: Trainer) -> list[str] | None:
        return trainer_part_of(config).check_loaded(config, trainer)

    @override
    def survey_lines(self, config: ClientConfig, trainer: Trainer) -> Iterable[str]:
        # A member starts faster without these.
        from fedjob_workloads._tables.checks.rehearsal import rehearse  # noqa: PLC0415
        from fedjob_workloads._tables.checks.site_check import survey_lines  # noqa: PLC0415

        return survey_lines(config, trainer, rehearse) if isinstance(trainer, TableTrainer) else ()


GUARD: Final = TablesGuard()
