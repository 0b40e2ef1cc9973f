"""A project in a federation of real processes: a hub, agents that ask a person, and researchers with own folders.

with served_project(tmp_path) as team:
    report = team.project().fit("ill ~ age + sex")
"""

import os
from contextlib import ExitStack, chdir, contextmanager
from unittest.mock import patch

import yaml

from fedjob import Federation
from tests.support.federations import DIRECT, SITES, Agent, Consortium, at_each, confirm, write_patients
from tests.support.runs import fedjob
from tests.support.waiting import wait_until

PROPOSAL = {
    "name": "heart-risk",
    "purpose": "Risk factors of coronary disease",
    "researchers": ["analyst", "coordinator"],
    "data": "patients",
    "columns": ["ill", "age", "sex", "weight"],
    "until": "2099-12-31",
}


def made_up_files(folder, sites=SITES[:3]):
    return {name: write_patients(folder / name / "patients.csv", seed) for seed, name in enumerate(sites)}


class ProjectTeam(ExitStack):
    """The people of the federation `heart`. ``command`` runs `fedjob` as its coordinator, in the folder ``home``."""

    def __init__(self, folder, home, command):
        super().__init__()
        self.folder = folder
        self.home = home
        self.command = command
        self.agents = {}
        self.proposal = PROPOSAL
        self.enter_context(patch.dict(os.environ, DIRECT))

    def start(self, sources, *, approves=True, **proposal):
        """Do all that comes before the first analysis. A source is a file, or that and further options of `join`.

        The sites trust the researchers, unless the proposal lists ``analyses``.
        """
        self.join(sources, trusts="analyses" not in proposal)
        for researcher in (PROPOSAL | proposal)["researchers"]:
            if researcher != "coordinator":
                self.log_in(researcher)
        self.propose(**proposal)
        if approves:
            self.approve()

    def join(self, sources, *, trusts=True):
        self.command("federation", "invite", "heart", *sources)
        for name, source in sources.items():
            arguments = source if isinstance(source, tuple) else (source,)
            agent = Agent(
                self.folder / name, self.home / f"{name}.invitation", *arguments, approval="Ask", trusts=trusts
            )
            self.agents[name] = self.enter_context(agent)
        for agent in self.agents.values():
            agent.wait_until(lambda agent=agent: "is connected" in agent.log(), "the connection")
        confirm(self.agents, *(["--without-secure-aggregation"] if len(sources) < 3 else []))

    def log_in(self, researcher):
        (self.folder / researcher).mkdir(exist_ok=True)
        self.command("federation", "invite", "heart", "--researcher", researcher)
        invitation = self.home / f"{researcher}.invitation"
        done = fedjob("federation", "login", invitation, cwd=self.folder / researcher, **self.variables_of(researcher))
        assert done.returncode == 0, done.stdout + done.stderr

    def variables_of(self, researcher):
        return {"XDG_STATE_HOME": str(self.folder / researcher), **DIRECT}

    def propose(self, **changes):
        """Propose the project or an amendment, and wait until its sites have answered."""
        self.proposal = self.proposal | changes
        (self.home / "project.yaml").write_text(yaml.safe_dump(self.proposal))
        self.command("federation", "propose", "heart", "project.yaml")
        self.until_verdicts(lambda verdict: verdict != "Unanswered")

    def approve(self):
        agents = [self.agents[site] for site in self.proposal.get("sites", self.agents)]
        at_each(agents, "approve", self.proposal["name"], "--digest", self.project().sites().details.project.digest)
        self.until_verdicts(lambda verdict: verdict == "Approved")

    def until_verdicts(self, holds):
        project = self.project()
        wait_until(
            lambda: all(holds(site.verdict) for site in project.sites().details.sites),
            lambda: f"other verdicts than {project.sites()}{self.logs()}",
        )

    def project(self, researcher=None):
        """Open the project in this process, as a researcher."""
        researcher = researcher or self.proposal["researchers"][0]
        with chdir(self.folder / researcher), patch.dict(os.environ, self.variables_of(researcher)):
            return Federation("heart").project(self.proposal["name"])

    def logs(self):
        return "".join(f"\n--- {name}\n{agent.log()[-2500:]}" for name, agent in self.agents.items())


@contextmanager
def served_project(folder, sources=None, **options):
    """Yield a team under `fedjob federation serve`, whose `Consortium` is its ``heart``. Options go to `start`."""
    with Consortium(folder) as heart, ProjectTeam(folder, heart.home, heart.command) as team:
        team.heart = heart
        heart.agents = team.agents
        team.callback(lambda: print(heart.logs()))
        assert heart.hub
        team.start(sources or made_up_files(folder), **options)
        yield team
