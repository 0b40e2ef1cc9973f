"""The commands ``fedjob-client offer`` and ``set``, with which an owner sees and changes what a joined site offers.

Every start of a member imports this module, so each command imports its work only when it runs.
"""

from collections.abc import Sequence
from typing import Annotated, Literal, TypeAlias

from cyclopts import App, Parameter

from fedjob_agent._dialog.exits import reporting
from fedjob_agent._dialog.options import FolderOptions, check_source
from fedjob_agent._dialog.terminal import require_consent, say
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.connection_strings import without_password

_Repeated: TypeAlias = Annotated[tuple[str, ...], Parameter(show_default=False, allow_config=False)]
"""An option that may be given several times, and is never taken from the environment."""


def add_commands(app: App) -> None:
    """Add the commands to the client's."""
    app.command(offer, help_epilogue="")
    app.command(set_policy, name="set", help_epilogue="")


def offer(
    *,
    data: Annotated[_Repeated, Parameter(metavar="NAME=PATH")] = (),
    encoding: Annotated[str | None, Parameter(metavar="NAME", allow_config=False)] = None,
    settings: Annotated[_Repeated, Parameter(name="--set", metavar="KEY=VALUE")] = (),
    yes: Annotated[bool, Parameter(allow_config=False)] = False,
    output: Annotated[Literal["text", "json"], Parameter(name=["--output", "-o"], allow_config=False)] = "text",
    where: FolderOptions = FolderOptions(),
) -> None:
    """Show what the federation's coordinator sees of this site, or offer a further dataset.

    Args:
        data: Add this file to the policy, after your consent; repeatable.
        encoding: With --data: encoding of text files that are not in UTF-8, such as cp1252.
        settings: With --data: change the policy before the file is read; repeatable.
        yes: Give consent without being asked.
        output: With json, print the message that the hub gets.
        where: The site's folder.
    """
    from fedjob_agent._offer.changes import encoding_settings
    from fedjob_agent._offer.editing import PolicyEditor
    from fedjob_agent._offer.workload import consent_lines, offer_part

    with reporting():
        folder = where.open()
        if settings and not data:
            raise SettingsError(f"--set needs --data; to change the policy, run `{folder.command('set KEY=VALUE')}`")
        if data and output == "json":
            raise SettingsError("--data asks for your consent in words; leave out --output")
        paths = _named_paths(data)
        settings = (*encoding_settings(paths, encoding), *settings)
        if data:
            editor = PolicyEditor(folder)
            draft = editor.draft(paths, settings)
            say(*draft.consent)  # the lines that describe what would be offered
            require_consent("Offer this?", "--yes", is_given=yes)
            as_typed = [*(f"--data {option}" for option in data), *settings]  # for the audit log
            say(*editor.store(draft.text, as_typed))
        elif output == "json":
            offered = offer_part().site_offer(folder.policy(), folder.state_dir, is_sent=False)
            say(offered.model_dump_json(by_alias=True))
        else:
            say(*consent_lines(folder.policy(), folder.state_dir), f"The policy is {folder.policy_file}")


def set_policy(
    *settings: Annotated[str, Parameter(name="KEY=VALUE", allow_config=False)],
    unset: Annotated[_Repeated, Parameter(metavar="KEY")] = (),
    where: FolderOptions = FolderOptions(),
) -> None:
    """Change this site's policy. A running agent needs no restart.

    Args:
        settings: Field to set, such as statistics.minCell=10. The value is YAML. If a name contains a dot, put the name
            in double quotes.
        unset: Remove a key, such as data.patients.offer.weight; repeatable.
        where: The site's folder.
    """
    from fedjob_agent._offer.editing import PolicyEditor

    with reporting():
        if not settings and not unset:
            raise SettingsError("set needs KEY=VALUE, such as statistics.minCell=10, or --unset KEY")
        say(*PolicyEditor(where.open()).set(settings, unset))


def _named_paths(texts: Sequence[str]) -> dict[str, str]:
    paths: dict[str, str] = {}
    for text in texts:
        name, _, path = text.partition("=")
        if not path or name in paths:
            raise SettingsError(f"--data {without_password(text)}: expected NAME=PATH, and each name once")
        check_source(text)
        paths[name] = path
    return paths
