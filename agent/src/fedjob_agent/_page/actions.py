"""Perform the forms of the steward's page. Each action calls a command's function, and returns lines for the person."""

from collections.abc import Callable, Mapping
from typing import Final

from fedjob_agent._approval.review import Review
from fedjob_agent._approval.standing import PREFIX
from fedjob_agent._approval.standing_limits import read_limits
from fedjob_agent._dialog.screen import Screen
from fedjob_agent._hub.key_lists import accept_keys, keys_with_code, needs_plain_sums
from fedjob_agent._page.forms import Fields
from fedjob_agent._page.notifications import send_test
from fedjob_agent._page.screens import job_screen, project_screen, screen_version
from fedjob_agent._page.views import job_record
from fedjob_agent._projects.records import ProjectStore
from fedjob_agent._projects.workload import cohorts_part
from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.process import utc_now


def _confirm_keys(folder: AgentFolder, form: Fields) -> list[str]:
    keys, _ = keys_with_code(folder, form["code"].strip())
    if keys.code != form["version"]:  # the warnings were those of another list
        raise SettingsError("The list has changed since you opened this page. Read it again.")
    is_plain = needs_plain_sums(folder, keys)
    if is_plain:
        _require_tick(form)
    return [accept_keys(folder, keys, lacks_secure_sums=is_plain or keys.digest in folder.trust().without_secure_sums)]


def _approve_project(folder: AgentFolder, form: Fields) -> list[str]:
    return _approve(folder, f"project/{form['id']}", project_screen(folder, form["id"]), form)


def _approve_job(folder: AgentFolder, form: Fields) -> list[str]:
    return _approve(folder, f"job/{form['id']}", job_screen(folder, job_record(folder, form["id"])), form)


def _approve_standing(folder: AgentFolder, form: Fields) -> list[str]:
    _require_tick(form)
    limits = read_limits(form["until"], form["runs"], utc_now())
    screen = job_screen(folder, job_record(folder, form["id"]))
    _require_same_screen(screen, form)
    Review(folder).approve_standing(f"job/{form['id']}", limits, screen.digest)
    return [f"You have approved this analysis for {limits.in_words()}.", "You can revoke that in the overview."]


def _revoke_standing(folder: AgentFolder, form: Fields) -> list[str]:
    return Review(folder).reject(PREFIX + form["approval"].removeprefix(PREFIX))


def _approve(folder: AgentFolder, subject: str, screen: Screen, form: Fields) -> list[str]:
    _require_same_screen(screen, form)
    lines = Review(folder).approve(subject, screen.digest)
    _, _, outcome = "\n".join(lines).rpartition("\n\n")  # the paragraphs before it repeat the screen
    return outcome.replace(f": {screen.digest}", ".").splitlines()


def _reject_project(folder: AgentFolder, form: Fields) -> list[str]:
    record = ProjectStore(folder).read(form["id"])
    if record and record.approval:  # it then ends for good
        _require_tick(form)
    _title, *lines = Review(folder).reject(f"project/{form['id']}", form["reason"])
    return lines


def _reject_job(folder: AgentFolder, form: Fields) -> list[str]:
    record = job_record(folder, form["id"])
    _title, *lines = Review(folder).reject(f"job/{record.notice.uid}", form["reason"])
    return lines


def _bar(folder: AgentFolder, form: Fields) -> list[str]:
    outcome, *_commands = Review(folder).reject(f"project/{form['id']}", researcher=form["researcher"])
    return [outcome]


def _readmit(folder: AgentFolder, form: Fields) -> list[str]:
    return Review(folder).approve(f"project/{form['id']}", researcher=form["researcher"])


def _forget(folder: AgentFolder, form: Fields) -> list[str]:
    _require_tick(form)
    patient = [line.strip() for line in form["patient"].splitlines() if line.strip()]
    return cohorts_part().forget(folder, form["data"], patient)


def _require_same_screen(screen: Screen, form: Fields) -> None:
    if screen_version(screen) != form["version"]:
        raise SettingsError("This has changed since you opened the page, so nothing was approved. Read it again.")


def _require_tick(form: Fields) -> None:
    if not form["understood"]:
        raise SettingsError("Nothing was changed. Read what follows from this step, and tick its box.")


ACTIONS: Final[Mapping[tuple[str, str], Callable[[AgentFolder, Fields], list[str]]]] = {
    ("keys", "confirm"): _confirm_keys,
    ("project", "approve"): _approve_project,
    ("project", "reject"): _reject_project,
    ("project", "bar"): _bar,
    ("project", "readmit"): _readmit,
    ("job", "approve"): _approve_job,
    ("job", "stand"): _approve_standing,
    ("overview", "revoke"): _revoke_standing,
    ("job", "reject"): _reject_job,
    ("patient", "forget"): _forget,
    ("notifications", "test"): lambda folder, _: send_test(folder),
}
"""By view, and by the value of the button."""
