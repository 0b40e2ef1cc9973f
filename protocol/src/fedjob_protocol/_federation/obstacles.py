"""Say what keeps a site from taking part in a job. The job's status, the commands and the page use the same words."""

from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.admin_api import Participation
from fedjob_protocol._federation.jobs import PodWait, Verdict
from fedjob_protocol._federation.project_api import ProjectSite

_WAITS: Final[Mapping[Verdict, tuple[str, str]]] = {
    Verdict.NOT_JOINED: ("not joined yet", "fedjob-client join"),
    Verdict.UNANSWERED: ("no answer yet", ""),
    Verdict.AWAITING_APPROVAL: ("not approved yet", "fedjob-client approve"),
    Verdict.AWAITING_KEYS: ("keys not confirmed yet", "fedjob-client confirm"),
}
"""For each verdict with which a job waits: its wording, and the command to suggest if the site gives no reason."""
_OTHER_WAIT: Final = "Pod"
POD_WAITS: Final[Mapping[str, str]] = {
    PodWait.QUEUE: "its training pod waits in the site's queue",
    PodWait.GPU: "its training pod waits for a GPU",
    PodWait.NODE: "its training pod waits for a node",
    PodWait.IMAGE: "its training pod waits for its image",
    PodWait.START: "its training pod is starting",
    PodWait.GPU_UNUSED: "its training pod held a GPU but computed on the CPU, and is replaced",
    _OTHER_WAIT: "its training pod waits",
}
_AWAITED: Final[Mapping[Verdict, str]] = {
    Verdict.NOT_JOINED: "Joining",
    Verdict.AWAITING_APPROVAL: "Approval",
    Verdict.AWAITING_KEYS: "Keys",
    Verdict.REFUSED: "Policy",
}


def awaited_at(site: Participation) -> str | None:
    """Return the first obstacle of a site in one word; ``None`` if it is ready, or will never take part."""
    if site.verdict in (Verdict.REJECTED, Verdict.REMOVED):
        return None
    if site.verdict in _AWAITED:
        return _AWAITED[site.verdict]
    if not site.is_connected:
        return "Connection"
    if site.verdict is Verdict.UNANSWERED:
        return "Answer"
    if site.is_busy or site.is_queued:
        return "OtherJobs"
    if site.waits_for is None:
        return None
    return site.waits_for if site.waits_for in POD_WAITS else _OTHER_WAIT


def pod_obstacle(word: str) -> str:
    """Return the wording of a `PodWait`. A word that this release does not know is a site's own text, and not shown."""
    return POD_WAITS.get(word, POD_WAITS[_OTHER_WAIT])


def obstacle_of(site: Participation) -> str:
    """Return why a site does not take part; nothing if it is ready."""
    wording, next_step = _WAITS.get(site.verdict, (site.verdict.lower(), ""))
    if explanation := site.message or next_step:
        wording += f" ({explanation})"
    if site.verdict in (Verdict.NOT_JOINED, Verdict.REFUSED, Verdict.REJECTED, Verdict.REMOVED):
        return wording  # it does not matter whether such a site is connected or busy
    obstacles = []
    if site.verdict is not Verdict.APPROVED or (site.message and not site.is_connected):
        obstacles.append(wording)
    if not site.is_connected:
        obstacles.append("not connected")
    if site.is_busy:
        obstacles.append("busy with other jobs (limits.jobs)")
    if site.is_queued:
        obstacles.append("busy with another analysis of the project")
    if site.waits_for:
        obstacles.append(pod_obstacle(site.waits_for))
    return " and ".join(obstacles)


def obstacle_lines(sites: Iterable[Participation]) -> list[str]:
    """Return a line for each obstacle, after the names of the sites that have it."""
    names: dict[str, list[str]] = {}
    for site in sites:
        if obstacle := obstacle_of(site):
            names.setdefault(obstacle, []).append(site.name)
    return [f"{shortened(concerned, 10)}: {obstacle}" for obstacle, concerned in names.items()]


def project_obstacles(project: str, sites: Iterable[ProjectSite]) -> list[str]:
    """Return a line for each thing that keeps sites from serving a project."""
    next_steps = {Verdict.AWAITING_APPROVAL: f"fedjob-client approve {project}"}
    return obstacle_lines(
        Participation(
            name=site.name,
            verdict=site.verdict,
            message=site.message or next_steps.get(site.verdict, ""),
            is_connected=site.is_connected,
        )
        for site in sites
    )
