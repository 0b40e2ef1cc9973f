"""The screen of an exception has the site's own groups. Ages are 30 to 69, four times each."""

import pytest

from fedjob_agent._approval.records import JobStore
from fedjob_agent._page.screens import job_screen


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "lines"),
    [
        ("ill ~ arm + I(age > 30)", ['smallest group here has 4 of them, and comes from "I(age > 30)"']),
        ("ill ~ I(age > 50) + I(age > 51)", ["has 160 of your patients", " 4 of "]),
        ("ill ~ I(log(age - 29.9999999)^4)", ["most of the variance of", "log(age - 29.9999999)"]),
    ],
)
def test_it_replaces_the_general_outputs(approved, formula, lines):
    approved.ask(approved.study(formula), exception="planned")
    logged = approved.audit()
    screen = approved.show()
    for line in lines:
        assert line in screen
    assert screen.index("What it would show of your patients") < screen.index("What leaves this site")
    assert approved.audit() == logged
    assert approved.answer() == "AwaitingApproval: a person has to approve the exception"


@pytest.mark.costly
def test_the_page_has_the_same_screen(approved):
    approved.ask(approved.study("ill ~ I(age > 30)"), exception="planned")
    screen = job_screen(approved.folder, JobStore(approved.folder).read(approved.notice.uid))
    assert screen.sections == approved.review.screen(approved.notice.uid).sections
    (facts,) = (section for section in screen.sections if section.title == "What it would show of your patients")
    assert "has 4 of them" in facts.lines[1]
