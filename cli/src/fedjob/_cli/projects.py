"""The commands of ``fedjob federation`` for researchers and projects. Each prints its result with the next step."""

from pathlib import Path

from fedjob._cli.output import answer, say
from fedjob._cluster.client import Cluster
from fedjob._federation.credentials import credentials_file
from fedjob._federation.hub import running_hub
from fedjob._federation.login import log_in
from fedjob._federation.project_overview import gap_notes, project_lines
from fedjob._federation.projects import as_researcher
from fedjob._federation.proposal_file import read_proposal
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._federation.obstacles import project_obstacles
from fedjob_protocol._federation.projects import REFRESH_RULE
from fedjob_protocol._privacy.settings import MIN_PARTIES


def login(invitation: Path, server_ca: Path | None, *, insecure: bool) -> None:
    """Register the researcher's key, and show their projects."""
    credentials = log_in(invitation, server_ca=server_ca, insecure=insecure)
    name = credentials.hub.federation
    say(f"logged in at {credentials.hub.url}; your key is in {credentials_file(name)}, and must stay private")
    say(f"the sites will know you by {credentials.key.public}")
    show_own_projects(name)


def show_own_projects(name: str) -> None:
    """Print the projects of the researcher who has logged in."""
    access = as_researcher(name)
    projects = access.projects()
    if usable := [project.name for project in projects if not project.has_ended]:
        next_step = f'in Python, fedjob.Federation("{name}").project("{usable[0]}").fit("OUTCOME ~ COLUMN + …")'
    else:
        next_step = f"ask the coordinator to propose a project with {access.caller} among its researchers"
    answer(
        {"name": name, "researcher": access.caller, "projects": projects},
        f"federation {name}, as the researcher {access.caller}",
        *(f"  {line}" for line in project_lines(projects)),
        f"next: {next_step}",
    )


def propose(name: str, file: Path, cluster: Cluster | None) -> None:
    """Propose or amend a project, and say what its sites have to do."""
    proposal = read_proposal(file)
    hub = running_hub(name, cluster)
    revisions = {project.name: project.revision for project in hub.view().projects}
    view = hub.propose(proposal)
    project = view.project
    if project.revision == revisions.get(project.name):
        answer(view, f"{project.name} is unchanged", *project_obstacles(project.name, view.sites))
        return
    subject = f"revision {project.revision} of {project.name}" if project.name in revisions else project.name
    lines = [f"proposed {subject} to {shortened(project.sites, 10)}"]
    refusing = [site for site in view.sites if site.verdict is Verdict.REFUSED]
    lines += [f"warning: {line}" for line in project_obstacles(project.name, refusing)]
    lines += [f"note: {note}" for note in gap_notes(project)]
    asking = [site for site, offer in view.offers.items() if not (offer and offer.trusts_researchers)]
    if asking:
        which = "an analysis that is not listed" if project.analyses else "analyses lists nothing, so each analysis"
        lines.append(f"note: {which} will wait for a person at {shortened(asking, 10)}")
    if project.refresh and project.name in revisions and len(project.sites) >= MIN_PARTIES:
        lines.append(f"note: {REFRESH_RULE}")
    if len(project.sites) < MIN_PARTIES:
        lines.append(
            f"note: with fewer than {MIN_PARTIES} sites, sums are not masked, and each site judges its own counts"
        )
    lines.append(
        f"analyses wait until each site approves it, on its page or with: fedjob-client approve {project.name}"
    )
    answer(view, *lines)


def remove_researcher(name: str, researcher: str, cluster: Cluster | None) -> None:
    """Lock a researcher out."""
    hub = running_hub(name, cluster)
    hub.remove_researcher(researcher)
    answer(hub.view(), f"removed {researcher} from {name} and its projects; unfinished analyses of theirs fail")


def end_project(name: str, project: str, cluster: Cluster | None) -> None:
    """End a project."""
    hub = running_hub(name, cluster)
    hub.end_project(project)
    answer(hub.view(), f"ended {project}; its sites delete their rows, and its researchers can still read the reports")
