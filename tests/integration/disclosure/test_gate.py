"""A site sends only the sums that are declared, on its consent screen, consented to, and judged by its project."""

from dataclasses import dataclass, replace

import numpy as np
import pandas as pd
import pytest

from fedjob_agent._member.auditor import Auditor
from fedjob_agent._state.audit import AuditReader
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.terms import site_consents
from fedjob_client._tasks.answering_site import AnsweringSite
from fedjob_client.errors import RefusedError
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol.algorithms import DisclosureError, Sum
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.inputs import outline_kinds
from fedjob_workloads._studies.inputs.statistics import InputSurvey
from fedjob_workloads._studies.plan import progress
from fedjob_workloads._studies.policy import POLICY
from fedjob_workloads._studies.regression import glm
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.task import DONE, Task
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.inputs import AskedInputs, plan_inputs
from fedjob_workloads._studies.schemas.outline import InputOutline
from fedjob_workloads._studies.site import table as site_table
from fedjob_workloads._studies.site.project import route
from fedjob_workloads._tables.formula.tree import column
from tests.integration.disclosure.patients import patients
from tests.integration.disclosure.protection import VICTIM
from tests.support.disclosure.project import LocalProject

DECADES = 10
IF_REPEATED = "if patients have several rows: their number, and a further sum for each pair, for clustered errors"


@dataclass(frozen=True)
class ByDecade(Task):
    """Sums the outcome by decade of age, which shows the only patient over 80."""

    asked: Sum

    def ask(self, memory):
        return {"total": self.asked}

    def contribute(self, memory, frame):
        decades = (frame.numbers(column("age")) // 10).astype(int)
        return {"total": np.bincount(decades, frame.numbers(column("marker")), DECADES)}

    def update(self, memory, totals):
        return {DONE: 1}


def add_section(monkeypatch, asked):
    class DecadeSection(Section):
        def tasks(self):
            return {"decades": ByDecade(asked)}

        def results(self):
            return {}

    monkeypatch.setattr(progress, "SECTIONS", (*progress.SECTIONS, DecadeSection))


def of_kind(kind):
    return kind.sum(DECADES, about="the outcome by decade")


@pytest.fixture
def table():
    table = patients()
    table.loc[VICTIM, "age"] = 84
    return table


def test_a_sum_with_a_wrong_but_permitted_kind_shows_the_oldest_patient(tmp_path, monkeypatch, table):
    add_section(monkeypatch, of_kind(sent.fit))
    (totals,) = LocalProject(tmp_path, table).fit("marker ~ age").totals("decades.total")
    assert totals[8] == pytest.approx(table.marker[VICTIM])


@pytest.mark.parametrize(
    ("asked", "refusal"),
    [
        (Sum(DECADES), "the sum 'total' is not declared"),
        (sent.fit.added_to({"total": Sum(DECADES)})["total"], "the sum 'total' is not declared"),
        (of_kind(sent.balance), "consent screen of this study does not list the sum 'total'"),
        (of_kind(replace(sent.fit, wording=lambda _: ["by decade"])), "consent screen of this study does not list"),
        (of_kind(sent.quartiles), "allowQuantiles"),
        (of_kind(replace(sent.fit, listed=sent.follow_up.listed)), "have not judged the groups of the sum 'total'"),
        (of_kind(replace(sent.fit, listed=sent.overlap.listed)), "have not judged the groups of the sum 'total'"),
    ],
    ids=["undeclared", "added kind", "other setting", "in no output", "no consent", "by site", "by exception"],
)
def test_any_other_sum_by_decade_is_refused(tmp_path, monkeypatch, table, asked, refusal):
    add_section(monkeypatch, asked)
    project = LocalProject(tmp_path, table, statistics={"allowQuantiles": False})
    with pytest.raises(RefusedError, match=refusal):
        project.fit("marker ~ age")
    assert project.analyses[-1].totals("decades.total") == []


def test_a_method_that_is_not_sent_by_site_is_refused_in_a_pooled_analysis(tmp_path, monkeypatch):
    monkeypatch.setattr(route, "by_site_advice", lambda *_, **__: None)
    with pytest.raises(RefusedError, match="have not judged"):
        LocalProject(tmp_path, patients()).fit("marker ~ age", validation="Apparent")


def test_a_start_from_each_sites_own_intercept_is_refused_in_a_project(tmp_path, monkeypatch):
    monkeypatch.setattr(glm, "PooledRate", glm._FirstIntercept)
    with pytest.raises(RefusedError, match="have not judged the groups of the sum 'intercept'"):
        LocalProject(tmp_path, patients()).fit("visits ~ age", model="poisson")


@pytest.mark.parametrize(
    ("formula", "settings", "refusal"),
    [
        ("marker ~ age", {}, "allowQuantiles"),
        ("ill ~ sex", {"propensity": "sex ~ age"}, "groups by predicted risk or propensity need"),
        ("ill ~ age", {"validation": "Apparent"}, "groups by predicted risk or propensity need"),
    ],
)
def test_a_server_cannot_pretend_that_all_sites_consent(tmp_path, monkeypatch, formula, settings, refusal):
    update = Census.update
    pretended = {"ungrouped": 0} if settings else {"refusals": [0, 0]}
    monkeypatch.setattr(Census, "update", lambda *given: {**update(*given), **pretended})
    project = LocalProject(tmp_path, patients(), statistics={"allowQuantiles": False})
    with pytest.raises(RefusedError, match=refusal):
        project.fit(formula, **settings)


def outline_of(analysis):
    """Ask one site to describe the study's inputs, as a server may."""
    member = analysis.members["north"]
    inputs = plan_inputs(member.table.site.study.selections(), is_in_project=True)
    site = AnsweringSite(member, policy=None, task=None, model=None, recorder=None)
    return site.contribution(InputSurvey(), Inquiry(question=AskedInputs(inputs=tuple(inputs))))["answer"]


def test_the_figures_before_round_1_pass_the_gate_too(tmp_path, monkeypatch):
    assert outline_kinds._KINDS.keys() == InputOutline.model_fields.keys()
    analysis = LocalProject(tmp_path, patients()).fit("marker ~ age")
    assert all(described.quartiles for described in outline_of(analysis).inputs)

    monkeypatch.delitem(outline_kinds._KINDS, "quartiles")
    with pytest.raises(DisclosureError, match="the figure 'quartiles' is not declared"):
        outline_of(analysis)

    def without_gate(table, inputs, limits):
        return site_table.site_outline(table.frames, inputs, limits, table.settings, is_partition=False)

    monkeypatch.setattr(site_table.StudyTable, "outline", without_gate)
    with pytest.raises(DisclosureError, match="the answer in step InputSurvey is not declared"):
        outline_of(analysis)


def test_a_study_has_no_queries_which_would_go_round_the_gate():
    assert not Study(formula="marker ~ age").traits.has_queries


@pytest.mark.parametrize(("rows_each", "unsent"), [(1, {IF_REPEATED}), (2, set())])
def test_what_has_passed_is_on_the_consent_screen_in_the_same_words(tmp_path, rows_each, unsent):
    table = pd.concat([patients(), patients().eval("marker = marker + pulse / 50")][:rows_each])
    project = LocalProject(tmp_path, table, statistics={"allowSiteEstimates": False})
    analysis = project.fit("marker ~ sex", by="sex", site_estimates=True, models={"robust": {"robust": True}})
    outline_of(analysis)
    member = analysis.members["north"]
    gate = member.table.site.gate
    steps = [*POLICY.statistics, *range(1, len(analysis.exchanges))]
    passed = {line for step in steps for line in gate.passed(step) or ()}
    assert passed == set(POLICY.sent(member.config, site_consents(project._policies["north"]))) - unsent
    assert sent.site_estimate.declined in passed
    assert not any("robust" in line for line in gate.passed(1))
    assert all(site.effect.estimate is None for site in analysis.result.heterogeneity[0].sites)


def test_the_audit_log_has_what_has_passed_in_each_round(tmp_path):
    project = LocalProject(tmp_path, patients())
    member = project.fit("marker ~ age").members["north"]
    auditor = Auditor(tmp_path / "audit.jsonl")
    auditor.begin(member.config, member, project._policies["north"])
    masked = {"sent_bytes": 8, "privacy": {"masked": "Update"}}
    auditor.write(Outgoing(task="join"), "hub")
    auditor.write(Outgoing(task="analyse", round=1, refused="a rule"), "hub")
    for number in (1, 3, 99):  # the last stands for an answer that was stored before a restart
        auditor.write(Outgoing(task="analyse", round=number, **masked), "hub")

    joined, refused, census, fit, stored = AuditReader(tmp_path / "audit.jsonl")
    assert joined.outputs is refused.outputs is None  # the sites of a project tell no number of rows
    assert ["each fit" in str(line.outputs) for line in (census, fit)] == [False, True]
    assert {*census.outputs, *fit.outputs} < set(stored.outputs) < set(joined.analysis["sends"])
