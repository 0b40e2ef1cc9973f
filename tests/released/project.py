"""A federation with a project, and its researchers, each with the programs of any release."""

import json

import yaml

from fedjob_client._policy.cohort_state import read_state
from tests.released.federation import NAME, Federation
from tests.released.serving import SITES
from tests.support.federations import DIRECT
from tests.support.runs import fedjob
from tests.support.waiting import wait_until

PROJECT = "risk"
RESEARCHERS = ("analyst", "student")
PARTIES = ("hub", *SITES, *RESEARCHERS)
PRINT_VERDICTS = f"""
import fedjob
for site in fedjob.Federation({NAME!r}).project({PROJECT!r}).sites().details.sites:
    print(site.verdict)
"""


def cohort_rows(folder):
    """Return the number of rows in each site's cohort."""
    return {site: read_state(folder / site / "state/_federation/projects" / PROJECT).rows for site in SITES}


class ProjectFederation(Federation):
    """Each researcher has a folder with a login, beside those of the hub and the sites."""

    port = Federation.port - 1

    def start(self):
        """Start the hub and the sites that have joined it."""
        self.serve()
        for site in SITES:
            self.join(site)

    def as_researcher(self, researcher, program, *words):
        folder = self.folder / researcher
        folder.mkdir(exist_ok=True)
        program = str(self.programs[researcher] / program)
        done = fedjob(*words, cwd=folder, program=program, timeout=1800, XDG_STATE_HOME=str(folder), **DIRECT)
        assert done.returncode == 0, done.stdout + done.stderr + self.logs()
        return done.stdout

    def analyse(self, *names, researcher="analyst"):
        """Return the report or the refusal of each analysis that ``researcher.py`` has under these names."""
        return json.loads(self.as_researcher(researcher, "python", "../researcher.py", *names))

    def stored_outcomes(self):
        """Return the report or the refusal of each earlier analysis."""
        return self.analyse()

    def propose(self, **fields):
        """Propose the project or an amendment, and let all sites approve it."""
        file = self.folder / "hub/project.yaml"
        earlier = yaml.safe_load(file.read_bytes()) if file.exists() else {}
        file.write_text(yaml.safe_dump(earlier | fields))
        self.output("hub", "federation", "propose", NAME, file.name)
        self._wait_for_verdicts("AwaitingApproval")
        for site in SITES:
            self.output(site, "show", PROJECT)
            self.output(site, "approve", PROJECT)
        self._wait_for_verdicts("Approved")

    def _wait_for_verdicts(self, verdict):
        def verdicts():
            return self.as_researcher("analyst", "python", "-c", PRINT_VERDICTS).split()

        wait_until(lambda: verdicts() == [verdict] * len(SITES), self.logs)
