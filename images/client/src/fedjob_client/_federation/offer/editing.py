"""Change the policy of a site that has joined. The running agent notices the new file."""

import errno
import os
import shlex
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from fedjob_client._datasets.reading.keys import name_key, value_key
from fedjob_client._federation.folder import AgentFolder
from fedjob_client._federation.offer.changes import Change, changed, read_change, read_removal
from fedjob_client._federation.offer.draft import Draft, absolute, check_data_names, checked, with_data
from fedjob_client._federation.offer.profiles import FileProfile, read_profiles
from fedjob_client._federation.offer.warnings import Doubts, in_policy_terms
from fedjob_client._federation.offer.yaml_text import comments, is_offer, rewritten
from fedjob_client._policy.column_offer import ColumnOffer
from fedjob_client._policy.columns import offered_columns
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.policy_file import read_document
from fedjob_client.errors import ClientError, DataError, SettingsError
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import printable


class PolicyEditor:
    """One change of a policy, which may be invalid before it. Methods raise `ClientError`."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder, self._file, self._federation = folder, folder.policy_file, folder.hub.federation
        self._text, self._document = read_document(self._file)

    def draft(self, data: Mapping[str, str], settings: Sequence[str]) -> Draft:
        """Return the policy with further data sets."""
        # A new draft would drop the rules, and offer the columns that were withdrawn.
        for name in data.keys() & self._folder.policy().data.keys():
            move, remove = (
                self._folder.command(f"set {at}") for at in (f"data.{name}.path=FILE", f"--unset data.{name}")
            )
            raise SettingsError(f"{name} is offered already; run `{move}`, or for a new draft first `{remove}`")
        return with_data(self._text, self._file, self._federation, data, settings, self._folder.state_dir)

    def set(self, settings: Sequence[str], unset: Sequence[str] = ()) -> list[str]:
        """Remove some keys, apply some ``KEY=VALUE``, and return the lines for the owner."""
        changes = [*map(read_removal, unset), *(absolute(read_change(setting)) for setting in settings)]
        document = changed(self._document, changes)
        text = rewritten(self._text, document)
        policy = checked(text, self._file, self._federation)
        if stale := [*_replaced_categories(policy, changes), *self._recoded_categories(policy, changes)]:
            text = rewritten(self._text, changed(document, stale))
            policy = checked(text, self._file, self._federation)
        _check_stays_listed(policy, changes)
        check_data_names(policy, self._document, changes)
        names = [name for name in policy.data if any(_affects(change, name) for change in changes)]
        profiles = read_profiles(policy, names)
        for name in names:
            if any(change.path[0] == "data" and _affects(change, name) for change in changes):
                _check_fit(policy, name, profiles.get(name))
        doubts = (Doubts(policy, name, lambda words: self._folder.command(f"set {words}")) for name in names)
        lines = [printable(f"{each.name}: {line}") for each in doubts for line in each.of(profiles.get(each.name))]
        lines += _kept_units(policy, changes)
        return [*self.store(text, [*(f"--unset {key}" for key in unset), *settings]), *lines]

    def _recoded_categories(self, policy: SitePolicy, changes: Sequence[Change]) -> Iterator[Change]:
        """Give the categories their new names when a column first gets ``values``; else its jobs would be refused."""
        stated = dict(_columns_with(policy, changes, "categories"))
        for path, column in dict(_columns_with(policy, changes, "values")).items():
            if path in stated or not column.categories or column.rule().keys() - {"from", "missing", "values"}:
                continue
            with suppress(ClientError, KeyError):  # the former policy may be invalid, or lack the column
                if not offered_columns(self._folder.policy().data[path[1]])[path[3]].values:
                    new = {value_key(old): value for old, value in column.values.items()}
                    kept = (at for at in column.categories if value_key(at) not in map(value_key, column.missing))
                    names = {value_key(name): name for name in (new.get(value_key(at), at) for at in kept)}
                    change = Change((*path, "categories"), [*names.values()] or None)
                    document = changed(self._document, [*changes, change])
                    checked(rewritten(self._text, document), self._file, self._federation)  # words may not fit its kind
                    yield change

    def store(self, text: str, settings: Sequence[str]) -> list[str]:
        """Write the audit line and the policy, and return the lines for the owner."""
        if text == self._text:
            return [f"{self._file} has these settings already"]
        lines, backup = [f"changed {self._file}; the agent needs no restart"], self._folder.path / "site.yaml.old"
        file = self._file.resolve()
        with self._folder.locked():
            if read_document(file)[0] != self._text:
                raise SettingsError(f"{self._file} has changed meanwhile; run the command again")
            try:
                if Counter(comments(self._text)) - Counter(comments(text)):
                    write_durably(backup, [self._text.encode()])
                    lines.append(f"some comments could not be kept; the former text is in {backup}")
                if not all(os.access(path, os.W_OK) for path in (file, file.parent)):
                    raise PermissionError(errno.EACCES, "it is read-only")
                self._folder.audit("federation", told={"event": "policy"}, analysis={"changes": [*settings]})
                _replace(file, text)
            except OSError as error:
                remedy = "check its permissions; if it is mounted, change its source, such as the ConfigMap"
                raise SettingsError(f"{self._file} cannot be written: {error.strerror}; {remedy}") from None
        return lines


def _replace(file: Path, text: str) -> None:
    """Keep owner and mode, since the agent may run as another user."""
    before = file.stat()
    write_durably(file, [text.encode()])
    file.chmod(before.st_mode)
    if sys.platform != "win32":
        with suppress(PermissionError):
            os.chown(file, before.st_uid, before.st_gid)


def _affects(change: Change, name: str) -> bool:
    return change.path[:2] in (("data",), ("data", name), ("statistics", "minCell"))


def _check_stays_listed(policy: SitePolicy, changes: Iterable[Change]) -> None:
    """Removing an offer reads like a withdrawal, but does the opposite."""
    for change in changes:
        if is_offer(change.path) and (entry := policy.data.get(change.path[1])) and not offered_columns(entry):
            remedy = f"to withdraw the data set, use --unset {Change(change.path[:2], None).key}"
            raise SettingsError(f"without {change.key}, jobs could use all columns; {remedy}")


def _check_fit(policy: SitePolicy, name: str, profile: FileProfile | None) -> None:
    """Refuse a policy with which every job on a data set would fail, as after a misspelt name."""
    if profile is None:
        return
    if profile.problem:
        raise DataError(f"nothing was changed: {in_policy_terms(profile.problem, name)}")
    if not profile.columns:  # only tables list theirs
        return
    named = [*offered_columns(policy.data[name]), *(policy.data[name].model_extra or {}).get("ignore", ())]
    if lacking := sorted({*map(name_key, named)} - profile.columns.keys()):
        _check_not_renamed(policy, name, profile, lacking[0])
        remedy = "correct the name, or in the same command set its `from` or --unset it"
        raise DataError(f"nothing was changed: the file of {name} has no column {lacking[0]!r}; {remedy}")


def _check_not_renamed(policy: SitePolicy, name: str, profile: FileProfile, key: str) -> None:
    """Refuse an entry of ``offer`` or ``ignore`` that has the old name of a renamed column."""
    renamed = [column for column in profile.columns.values() if name_key(column.former_name) == key]
    if not renamed:
        return
    remedy = f"remove the old name from {Change(('data', name, 'ignore'), None).key}"
    for offered in offered_columns(policy.data[name]):
        if name_key(offered) == key:
            remedy = f"add --unset {shlex.quote(Change(('data', name, 'offer', offered), None).key)}"
    raise DataError(f"nothing was changed: column {key!r} is renamed to {renamed[0].name!r} by `from`; {remedy}")


def _columns_with(
    policy: SitePolicy, changes: Iterable[Change], *parts: str
) -> Iterator[tuple[tuple[str, ...], ColumnOffer]]:
    """Yield the key and the new offer of each column of which one of these parts has changed."""
    for path in (change.path for change in changes):
        if is_offer(path[:3]) and len(path) == 5 and path[4] in parts and path[1] in policy.data:
            offer = offered_columns(policy.data[path[1]])
            yield from (((*path[:3], at), offer[at]) for at in offer if name_key(at) == name_key(path[3]))


def _replaced_categories(policy: SitePolicy, changes: Iterable[Change]) -> Iterator[Change]:
    """Remove the categories that have become gaps, which a job would otherwise take for classes."""
    for path, column in dict(_columns_with(policy, changes, "missingValues", "missing")).items():
        kept = [at for at in column.categories or () if value_key(at) not in map(value_key, column.missing)]
        if len(kept) < len(column.categories or ()) and column.rule().keys() <= {"from", "missing"}:
            yield Change((*path, "categories"), kept or None)


def _kept_units(policy: SitePolicy, changes: Sequence[Change]) -> Iterator[str]:
    stated = dict(_columns_with(policy, changes, "unit"))
    for path, column in dict(_columns_with(policy, changes, "factor", "shift")).items():
        if column.unit and path not in stated:
            yield f"{Change((*path, 'unit'), None).key} is still {column.unit}; set it if the result has another unit"
