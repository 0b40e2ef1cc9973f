"""Apply the options of ``fedjob-client join`` that concern the site's policy, such as ``--data`` and ``--set``.

At the first start they draft the policy. A container repeats them at every start, and ``join`` never changes a policy,
so from then on they only have to agree with it.
"""

from collections.abc import Iterator
from contextlib import suppress
from os.path import expanduser
from pathlib import Path
from typing import Any

from fedjob_client._federation.offer.changes import changed, read_change
from fedjob_client._federation.offer.draft import Draft, absolute, draft_policy
from fedjob_client._federation.offer.yaml_text import flow, is_offer
from fedjob_client._federation.options import DraftOptions, named_path
from fedjob_client._policy.column_offer import by_name
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.policy_file import edited_policy, parse_policy
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._storage.yaml_files import read_text


def drafted(options: DraftOptions, federation: str, file: Path) -> Draft:
    """Draft the policy for a file that does not exist; raise `ClientError`."""
    if not options.data and not options.settings:
        raise SettingsError(f"there is no policy {file}; name the data to offer with --data NAME=PATH")
    data = dict(map(named_path, options.data))
    if len(data) < len(options.data):
        raise SettingsError("--data: two data sets have the same name; give each its own")
    return draft_policy(
        data,
        federation,
        approval=ApprovalMode(options.approval or ApprovalMode.ASK),
        secure=not options.without_secure_aggregation,
        code=options.code == "Ask",
        settings=[*_bases_setting(options), *options.settings],
    )


def _bases_setting(options: DraftOptions) -> list[str]:
    """Return ``--base`` in the form of ``--set``."""
    parts = (text.partition("=") for text in options.base)
    entries = [{name: folder} if separator else name for name, separator, folder in parts]
    return [f"bases={flow(entries)}"] if entries else []


def check_options(options: DraftOptions, policy: SitePolicy, file: Path) -> None:
    """Raise `SettingsError` if an option says something else than the policy."""
    if conflicts := [*_other_options(options, policy), *_other_settings(options, policy, file)]:
        raise SettingsError(
            f"the policy {file} does not agree with {', '.join(conflicts)}, and join never changes a policy; leave "
            "that out, or change the policy with an editor, `fedjob-client set` or `fedjob-client offer`"
        )


def _other_options(options: DraftOptions, policy: SitePolicy) -> Iterator[str]:
    """Yield the options that contradict the policy."""
    for name, path in map(named_path, options.data):
        if name not in policy.data or policy.data[name].path not in (path, str(Path(path).resolve())):
            yield f"--data {name}={path}"
    listed = {base.stated: base.folder for base in policy.bases}
    for text in options.base:
        name, _, folder = text.partition("=")
        resolved = str(Path(expanduser(folder)).resolve()) if folder else None  # noqa: PTH111 - never raises
        if name not in listed or listed[name] != resolved:
            yield f"--base {text}"
    if options.approval not in (None, policy.approval or ApprovalMode.ASK):
        yield f"--approval {options.approval}"
    if options.code not in (None, policy.code):
        yield f"--code {options.code}"
    if options.without_secure_aggregation and policy.require.has_secure_rule:
        yield "--without-secure-aggregation"


def _other_settings(options: DraftOptions, policy: SitePolicy, file: Path) -> Iterator[str]:
    """Yield each ``--set`` that would change the policy, after the later ones that override it."""
    stored = parse_policy(read_text(file)) or {}
    changes = [absolute(read_change(text)) for text in options.settings]
    for position, change in enumerate(changes):
        wanted = stored if change.value is None else changed(stored, [change])
        for later in changes[position:]:
            if all(one == other for one, other in zip(later.path, change.path, strict=False)):
                with suppress(SettingsError):  # it removes a key that is gone
                    wanted = changed(wanted, [later])
        is_met = stored == wanted or (change.value is not None and _completes(stored, wanted, ()))
        if not is_met and edited_policy(wanted, file) != policy:
            yield f"--set {options.settings[position]}"


def _completes(stored: Any, wanted: Any, path: tuple[str, ...]) -> bool:
    """Compare documents, apart from the fields that a draft adds to a data set and to its columns."""
    if is_offer(path):
        with suppress(ValueError):
            stored = by_name(stored)
            wanted = by_name(wanted)
    if not isinstance(stored, dict) or not isinstance(wanted, dict):
        return bool(stored == wanted)
    is_drafted = path[:-1] == ("data",) or is_offer(path[:-1])
    has_keys = wanted.keys() <= stored.keys() if is_drafted else wanted.keys() == stored.keys()
    return has_keys and all(_completes(stored[key], wanted[key], (*path, key)) for key in wanted)
