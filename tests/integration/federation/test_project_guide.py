"""The guide to projects, with a real hub and agents."""

import json
import re
import shlex

import pytest
import yaml

import fedjob
from tests.support.projects import ProjectTeam, made_up_files
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow


def blocks(language):
    return re.findall(f"```{language}\n(.*?)```", (ROOT / "docs/consortium/projects.md").read_text(), re.DOTALL)


def test_the_guide_leads_from_an_invitation_to_reports_and_a_model(heart, tmp_path, monkeypatch):
    team = heart.enter_context(ProjectTeam(tmp_path, heart.home, heart.command))
    heart.agents = team.agents
    assert heart.hub
    with_trees = ("--set", "trainers=[builtin:logistic, builtin:linear, builtin:trees]")
    sources = {site: (file, *with_trees) for site, file in made_up_files(tmp_path).items()}
    proposal = yaml.safe_load(blocks("yaml")[0])
    analyses = proposal["analyses"] + yaml.safe_load(blocks("yaml")[1])["analyses"]
    team.start(sources, **proposal | {"workloads": ["studies", "trees"], "analyses": analyses})
    monkeypatch.chdir(tmp_path / "analyst")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "analyst"))
    monkeypatch.setenv("no_proxy", "*")
    notebook = {}
    exec(blocks("python")[0], notebook)
    project = notebook["project"]
    with pytest.raises(fedjob.ResultError, match="its estimates are in report"):
        project.save_model(1, "study.safetensors")

    project.fit("forest", timeout=300)
    project.save_model(2, "trees.json", format="xgboost")
    assert json.loads((tmp_path / "analyst/trees.json").read_text())["learner"]["feature_names"] == [
        "age",
        "sex",
        "weight",
    ]

    remove_researcher, end_project = (shlex.split(line)[1:] for line in blocks("sh")[-1].splitlines())
    heart.command(*end_project)
    assert project.report(1).to_dict() == notebook["report"].to_dict()
    heart.command(*remove_researcher)
    with pytest.raises(fedjob.FedjobError, match="analyst was removed"):
        project.report(1)
