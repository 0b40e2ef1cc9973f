"""A site with a real folder and cohort. The test is its hub, its agent and its researchers."""

from datetime import date
from itertools import count

from fedjob_agent._approval.desk import Desk
from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._projects.cohorts import has_rows
from fedjob_agent._projects.desk import ProjectDesk, delete_ended
from fedjob_agent._running.jobs import SiteJobs
from fedjob_protocol._federation.projects import Project, ProjectNotice
from fedjob_protocol._federation.requests import Request, SignedRequest, request_subject
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._runtime.process import utc_now
from tests.unit.agent.approval.hospital import HUB, SECURE, SITES, Hospital, a_study, demand

NAME = "heart-risk"
KEYS = {name: IdentityKey(name.encode()) for name in ("ada", "ben", "eve")}
PASS = "the-pass-of-a-member"


def a_project(researchers=("ada", "ben"), columns=("age", "arm", "ill"), **changes):
    fields = {
        "name": NAME,
        "purpose": "Risk factors",
        "researchers": researchers,
        "keys": {name: KEYS[name].public for name in researchers},
        "data": "patients",
        "columns": columns,
        "declared": [{"name": name} for name in columns],
        "sites": SITES,
        "until": date(2999, 12, 31),
        "hub": HUB,
        "revision": 1,
    }
    return Project.model_validate(fields | changes)


class ProjectSite(Hospital):
    """Each call finds the agent as after a restart."""

    def __init__(self, path, *, trusts=True):
        super().__init__(path, require=demand(), trustResearchers=trusts)
        self._numbers = count()

    def propose(self, project=None, *, sent=None, **news):
        """Announce a project, and return what the hub reads."""
        self.project = project or a_project()
        self.listed = [ProjectNotice(name=self.project.name, digest=self.project.digest, **news)]
        desk = ProjectDesk(self.folder)
        for notice in desk.receive(self.listed):
            desk.receive_document(notice, sent or self.project.model_dump_json(by_alias=True).encode())
        return self.verdict()

    def verdict(self):
        delete_ended(self.folder, StatusLog())
        (decision,) = ProjectDesk(self.folder).decide(self.listed, self.policy).values()
        return f"{decision.verdict}: {decision.message}".removesuffix(": ")

    def accept(self, project=None):
        self.propose(project)
        self.review.approve(self.project.name, self.project.digest)
        assert self.verdict() == "Approved"

    def study(self, formula="ill ~ age", **changes):
        uid = f"{next(self._numbers):08}"
        return a_study(formula, **{"job_uid": uid, "project": NAME, "privacy": SECURE} | changes)

    def signed(self, analysis, researcher="ada", *, key=None, **changes):
        fields = {
            "id": f"{next(self._numbers):032}",
            "project": self.project.digest,
            "researcher": researcher,
            "signed_at": utc_now(),
            "subject": request_subject(analysis),
        }
        request = Request(**fields | changes)
        return SignedRequest(**dict(request), signature=KEYS[key or researcher].sign(request.statement))

    def ask(self, analysis=None, **request):
        """Announce a signed job, and return what the hub reads."""
        self.analysis = analysis or self.study()
        return self.announce(self.analysis, request=self.signed(self.analysis, **request), member_pass=PASS)

    def runs_member(self):
        """Return whether the agent wants a member for the last job."""
        return bool(SiteJobs(self.folder, Desk(self.folder)).review([self.notice], self.policy).launches)

    def has_cohort(self):
        return has_rows(self.folder, NAME)

    def screen(self):
        return "\n".join(self.review.show(NAME))
