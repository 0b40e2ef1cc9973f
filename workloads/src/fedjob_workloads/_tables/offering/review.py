"""Compare a policy with the profiles of its files, for the owner's consent and before a change is stored.

``command`` turns a quoted ``KEY=VALUE`` into the words that apply it.
"""

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from fedjob_agent._offer.changes import Change, dotted_key, in_policy_terms
from fedjob_agent._offer.consent import described
from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import DataError
from fedjob_protocol._tables.column_terms import CONTENTS
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.wire import printable
from fedjob_workloads._tables.offering.profiles import FileProfile, read_profiles
from fedjob_workloads._tables.offering.warnings import DataWarnings
from fedjob_workloads._tables.offering.withholding import publishable_offer


def consent_to(
    policy: SitePolicy, profiles: Mapping[str, FileProfile], state_dir: Path | None, command: Callable[[str], str]
) -> list[str]:
    """Return the lines that the owner agrees to."""
    offer = publishable_offer(policy, profiles, state_dir)
    warnings = _warnings(policy, list(policy.data), profiles, command)
    return described(policy, offer, _left_out(policy, profiles, command), warnings)


def check_changes(policy: SitePolicy, changes: Sequence[Change], command: Callable[[str], str]) -> list[str]:
    """Return the warnings about the data sets that have changed; raise `DataError` if one does not fit its file."""
    names = [name for name in policy.data if any(_affects(change, name) for change in changes)]
    profiles = read_profiles(policy, names)
    data_changes = [change for change in changes if change.path[0] == "data"]
    for name in names:
        if any(_affects(change, name) for change in data_changes):
            _check_fit(policy, name, profiles.get(name))
    return list(map(printable, _warnings(policy, names, profiles, command)))


def _warnings(
    policy: SitePolicy, names: Sequence[str], profiles: Mapping[str, FileProfile], command: Callable[[str], str]
) -> Iterator[str]:
    for name in names:
        for line in DataWarnings(policy, name, command).of(profiles.get(name)):
            yield f"{name}: {line}"


def _left_out(policy: SitePolicy, profiles: Mapping[str, FileProfile], command: Callable[[str], str]) -> Iterator[str]:
    """Yield a line for each column of the files that the policy does not offer, with the reason."""
    for name, profile in profiles.items():
        offered = column_terms(policy, name)
        if not offered:  # the policy lists no columns, so jobs see all
            continue
        hidden = [column for key, column in profile.columns.items() if key not in offered]
        for column in hidden:
            if column.kind is None:
                reason = f"cannot be read: {in_policy_terms(column.problem or '', name)}"
            elif column.caution:  # such as "seems to have names"
                key = dotted_key("data", name, "offer", column.name, "kind")
                setting = shlex.quote(f"{key}={column.kind}")
                reason = f"{column.caution}; to offer it: {command(setting)}"
            elif column.kind in (Kind.NUMBER, Kind.CATEGORY):
                reason = "is not offered"
            else:
                reason = f"has {CONTENTS[column.kind]}"
            yield f"{name}: {column.name!r} {reason}"


def _affects(change: Change, name: str) -> bool:
    """Return whether a change can alter a data set's profile: one of all ``data``, of its entry, or of ``minCell``."""
    return change.path[:2] in (("data",), ("data", name), ("statistics", "minCell"))


def _check_fit(policy: SitePolicy, name: str, profile: FileProfile | None) -> None:
    """Refuse a policy with which every job on a data set would fail, as after a misspelt name."""
    if profile is None:
        return
    if profile.problem:
        raise DataError(f"nothing was changed: {in_policy_terms(profile.problem, name)}")
    if not profile.columns:  # only tables list theirs
        return
    entry = policy.data[name]
    parameters = entry.model_extra or {}
    named = [*entry.offer, *parameters.get("ignore", ())]
    if lacking := sorted({*map(name_key, named)} - profile.columns.keys()):
        _check_not_renamed(policy, name, profile, lacking[0])
        remedy = "correct the name, or in the same command set its `from` or --unset it"
        raise DataError(f"nothing was changed: the file of {name} has no column {lacking[0]!r}; {remedy}")


def _check_not_renamed(policy: SitePolicy, name: str, profile: FileProfile, key: str) -> None:
    """Refuse an entry of ``offer`` or ``ignore`` that has the old name of a renamed column."""
    renamed = [column for column in profile.columns.values() if name_key(column.former_name) == key]
    if not renamed:
        return
    remedy = f"remove the old name from {dotted_key('data', name, 'ignore')}"
    for offered in policy.data[name].offer:
        if name_key(offered) == key:
            remedy = f"add --unset {shlex.quote(dotted_key('data', name, 'offer', offered))}"
    raise DataError(f"nothing was changed: column {key!r} is renamed to {renamed[0].name!r} by `from`; {remedy}")
