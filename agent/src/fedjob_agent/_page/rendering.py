"""Fill the templates of the steward's page. Every value is escaped, and loses characters that could disguise it."""

import re
import secrets
from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from fedjob_agent._page.forms import Fields, Outcome
from fedjob_agent._state.folder import AgentFolder
from fedjob_agent._state.outage import outage_warning
from fedjob_protocol.wire import printable_lines

if TYPE_CHECKING:
    from jinja2 import Environment

_STEPS_ON_THE_PAGE: Final = {
    r"run `fedjob-client keys[^`]*`": "open Keys",
    r"run `fedjob-client show [^`]*`": "open it in the overview",
    r"with `fedjob-client show [^`]*`": "on its page",
    r"`fedjob-client jobs[^`]*`": "the overview",
    r"`fedjob-client keys[^`]*`": "the fingerprint",
}


def render(view: str, folder: AgentFolder, outcome: Outcome | None, values: Mapping[str, Any]) -> bytes:
    """Return a page."""
    template = _templates().get_template(f"{view}.html")
    page = template.render(
        values,
        view=view,
        enrolment=folder.enrolment(),
        outage=outage_warning(folder),
        outcome=outcome,
        entered=outcome.form if outcome else Fields(),
        page_id=secrets.token_hex(8),
    )
    return page.encode(errors="replace")


@cache
def _templates() -> "Environment":
    from jinja2 import Environment, PackageLoader, StrictUndefined  # noqa: PLC0415 - not needed to start

    loader = PackageLoader("fedjob_agent._page")
    templates = Environment(loader=loader, autoescape=True, undefined=StrictUndefined, finalize=_visible)
    templates.filters["without_commands"] = _without_commands
    return templates


def _visible(value: object) -> object:
    is_plain_text = type(value) is str  # escaped markup is a subclass
    return printable_lines(str(value)) if is_plain_text else value


def _without_commands(message: str) -> str:
    """Name the place on the page where a message names a command."""
    for command, step in _STEPS_ON_THE_PAGE.items():
        message = re.sub(command, step, message)
    return message
