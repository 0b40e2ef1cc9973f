"""Turn off one protection, and check that exactly then the planted patient shows."""

from dataclasses import replace

from fedjob_workloads._studies.site.project.analysis import StudyAnalysis
from fedjob_workloads._tables.pooled.judge import judge
from fedjob_workloads._tables.pooled.ledger import Ledger
from fedjob_workloads._tables.project import screening
from tests.integration.disclosure.patients import patients
from tests.support.disclosure.search import HUB, Leak, leaks

VICTIM = 2
"""The first woman of the site east."""
MARKER = patients().marker[VICTIM]


class Protection:
    def __init__(self, is_on, monkeypatch):
        self.is_on = is_on
        self._monkeypatch = monkeypatch

    def if_off(self, owner, name, replacement):
        if not self.is_on:
            self._monkeypatch.setattr(owner, name, replacement)

    def is_the_history(self):
        self.if_off(screening, "judge", lambda _, *arguments: judge(Ledger(), *arguments))

    def is_in_the_submission(self, **otherwise):
        submission = StudyAnalysis.submission
        self.if_off(StudyAnalysis, "submission", lambda *arguments: replace(submission(*arguments), **otherwise))

    def check(self, project, observer=HUB):
        found = leaks(project, "marker")
        if self.is_on:
            assert found == []
        else:
            assert found[:1] == [Leak(observer, {MARKER})]
