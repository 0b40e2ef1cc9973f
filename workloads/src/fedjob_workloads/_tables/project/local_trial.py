"""Try a project's list on the site's own rows before its approval. Only the steward reads the result.

The trial has a cohort and a history of its own, which it deletes. It cannot ask the other sites, so it takes each to
have the same counts as this one. This module imports NumPy.
"""

import logging
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from fedjob_agent._checks.member import site_values
from fedjob_agent._dialog.screen import literal
from fedjob_agent._projects.cohorts import trial_folder
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy import project_history
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.cohort_state import COHORT_FILE, FORGOTTEN_FILE
from fedjob_client._policy.job_policy import under_mandate
from fedjob_client._policy.mandate import Mandate, ProjectMandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.service import load_job
from fedjob_client.errors import ClientError
from fedjob_client.settings import Settings
from fedjob_protocol._codes.routes import SERVER_URL
from fedjob_protocol._federation.analyses import Analysis
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.offered_values import has_words
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._messages.screening_api import AskedCounts, Transcript
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import UNUSABLE
from fedjob_workloads._tables.cohort.changes import freeze
from fedjob_workloads._tables.project.screening import SiteScreening

_POOLED: Final = "It assumes that each other site has patients like yours, so the joint verdict can differ."


def local_trial(folder: AgentFolder, policy: SitePolicy, project: Project) -> Iterator[str]:
    """Yield the lines of a section, with a verdict for each listed analysis."""
    own = folder.project_folder(project.name)
    with trial_folder(folder, project.name) as projects:
        copy = projects / project.name
        copy.mkdir()
        copies = {own / COHORT_FILE: copy, own / project_history.FILE: copy, own.parent / FORGOTTEN_FILE: projects}
        for file in filter(Path.exists, copies):
            shutil.copy(file, copies[file])
        try:
            cohort = freeze(policy, project, copy, folder.state_dir)
        except ClientError as error:
            yield f"The project's rows cannot be read: {error}"
            return
        yield f"The project would have {cohort.rows} of your {cohort.flow.offered} rows."
        if cohort.flow.few_gaps:
            yield f"Rows left out since few patients lack the same values: {cohort.flow.few_gaps}"
        tried = ProjectMandate(document=project, researcher="steward", folder=copy, cohort=cohort.version, trial="own")
        for position, entry in enumerate(project.analyses):
            verdict = _verdict(folder, policy, tried, project.analysis_of(entry), f"trial-{position}")
            yield f"{literal(entry.name)}: {verdict}"
    yield "This trial has sent nothing, and has not changed the project."
    if len(project.sites) >= MIN_PARTIES:
        yield _POOLED


def _verdict(folder: AgentFolder, policy: SitePolicy, project: ProjectMandate, analysis: Analysis, uid: str) -> str:
    if analysis.study is None:
        return "not tried, since it has no formula"
    document = project.document
    scope = _scope(document, analysis, uid)
    columns = tuple(map(name_key, document.columns))
    mandate = Mandate(
        site=folder.site, analysis=scope, folder=project.folder, rule=None, columns=columns, project=project
    )
    logging.disable(logging.WARNING)  # the verdict has what a member would log
    try:
        narrowed = under_mandate(policy, mandate)
        config = permitted(narrowed, mandate.config)
        if len(document.sites) < MIN_PARTIES:
            site_values(narrowed, config, None, lambda: folder.state_dir)
            return "passes"
        loaded = load_job(config, Settings(site=narrowed, server_urls=(SERVER_URL,)))
        return _screened(SiteScreening(mandate, folder.state_dir, loaded), len(document.sites))
    except ClientError as error:
        return f"would be refused: {literal(str(error))}"
    finally:
        logging.disable(logging.NOTSET)


def _screened(screening: SiteScreening, sites: int) -> str:
    step = screening.next_step(Transcript())
    transcript = Transcript(terms=step.terms)
    while (step := screening.next_step(transcript)).size:
        counts = screening.counts(AskedCounts(transcript=transcript, size=step.size))
        totals = (*transcript.totals, tuple(sites * count for count in counts))
        transcript = Transcript(terms=transcript.terms, totals=totals)
    if step.refusal is None:
        return "passes"
    objections = "".join(f" Your own rules object: {literal(text)}" for text in screening.own_rules.objections[-1:])
    return f"would be refused: {literal(step.refusal)}.{objections}"


def _scope(project: Project, analysis: Analysis, uid: str) -> JobScope:
    """Return the job that a researcher's machine would draft, as far as the rules read it."""
    assert analysis.study is not None
    usable = {name_key(column.name): column for column in project.declared if column.kind not in UNUSABLE}
    surveyed, factors = analysis.study.inputs(usable.keys() - set(map(name_key, analysis.table.get("ignore", ()))))
    factors |= set(map(name_key, (*analysis.table.get("categorical", ()), *analysis.table.get("reference", ()))))
    columns = [
        {"name": column.name, "categories": column.categories if key in factors or has_words(column) else None}
        for key, column in usable.items()
        if key in surveyed
    ]
    config = {
        "jobUid": uid,
        "jobName": uid,
        "name": project.sites[0],
        "group": "sites",
        "project": project.name,
        "model": {"name": analysis.model},
        "data": {"name": project.data, "parameters": analysis.table},
        "algorithm": {"name": analysis.algorithm, "parameters": analysis.study.for_sites()},
        "privacy": {"secureAggregation": {}, "columns": columns} if len(project.sites) >= MIN_PARTIES else None,
    }
    fixed = {"rounds": 1, "training": {}, "strategy": analysis.algorithm, "weighting": "Uniform"}
    return JobScope.model_validate({"config": config, "sites": project.sites, "minSites": len(project.sites), **fixed})
