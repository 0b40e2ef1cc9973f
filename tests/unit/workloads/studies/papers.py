"""The report of a formula, from a survey and rounds in one process."""

from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

import fedjob
from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._training.simulation import run_rounds
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults as StoredStudy
from fedjob_protocol.aggregator_api import Contribution, RoundRecord
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.checks.simulated_sites import table_trainers
from fedjob_workloads._tables.survey.warnings import CONFIRM
from tests.unit.workloads.studies.trials import as_checked


def stored_study(table, formula, parameters=None, limits=OWN_CLIENT, **settings):
    """Run a study whose sites are the values of the column ``centre``."""
    tables = {
        name if isinstance(name, str) else f"site-{name}": part.drop(columns="centre")
        for name, part in table.groupby("centre")
    }
    study = Study(formula=formula, **settings)
    with TemporaryDirectory() as folder:
        trainers = table_trainers(study, tables, "none", parameters or {}, limits, Path(folder))
        survey, preparation = survey_here(trainers)
        if any(CONFIRM in error for error in survey.errors):
            trainers = table_trainers(study, tables, "none", as_checked(table, parameters), limits, Path(folder))
            survey, preparation = survey_here(trainers)
        assert preparation, survey.errors
        end = run_rounds(study, [*trainers.values()], preparation, rounds=200)
    spec = {
        "rounds": 200,
        "model": {"name": "none"},
        "data": {"name": "table", "parameters": parameters or {}},
        "strategy": {"name": "Study", "parameters": {"formula": formula, **settings}},
        "clientGroups": [{"name": name, "replicas": 1, "data": {"path": f"{name}.csv"}} for name in tables],
    }
    kind = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob"}
    job = FederatedJob.from_document({**kind, "metadata": {"name": "study"}, "spec": spec})
    final = RoundRecord.model_construct(
        round=end.state.round,
        digest="sha256:" + "0" * 64,
        committed_at=datetime(2026, 1, 1, tzinfo=UTC),
        contributors=[Contribution.model_construct(client=at.client, examples=at.summary.rows) for at in survey.sites],
        results=end.results,
    )
    records = [RoundRecord.model_construct(survey=survey), final]
    return StoredStudy(job=job, records=records, preparation=preparation, tensors={})


def paper(table, formula, **settings):
    return fedjob.Report(report_of(stored_study(table, formula, **settings)))
