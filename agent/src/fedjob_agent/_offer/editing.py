"""Change the policy of a site that has joined a federation, for ``fedjob-client set`` and ``offer --data``.

The editor refuses changes that would make every job fail, or that offer more than they seem to. Then it
writes a line to the audit log and replaces the file, which the running agent notices.

Each offered column may state its ``categories``, and have a rule that recodes it.
"""

import errno
import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from fedjob_agent._offer.catalogue import stated_offer
from fedjob_agent._offer.changes import Change, absolute, changed, dotted_key, read_change, read_removal
from fedjob_agent._offer.workload import Draft, offer_part
from fedjob_agent._offer.yaml_text import Document, comments, is_offer, rewritten
from fedjob_agent._policy.listed import TRUST_WARNING
from fedjob_agent._policy.policy_file import check_record_rules, edited_policy, parse_policy, read_document
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.column_offer import ColumnOffer
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError, SettingsError
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._storage.yaml_files import MAX_BYTES
from fedjob_protocol._tables.keys import name_key, value_key


class PolicyEditor:
    """One change of a policy, which may be invalid before it. Methods raise `ClientError`."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self._file = folder.policy_file
        self._federation = folder.hub.federation
        self._text, self._document = read_document(self._file)

    def draft(self, data: Mapping[str, str], settings: Sequence[str]) -> Draft:
        """Return the policy with further data sets."""
        # A new draft would drop the rules, and offer the columns that were withdrawn.
        for name in data.keys() & self._folder.policy().data.keys():
            move = self._set_command(f"data.{name}.path=FILE")
            remove = self._set_command(f"--unset data.{name}")
            raise SettingsError(f"{name} is offered already; run `{move}`, or for a new draft first `{remove}`")
        return offer_part().with_data(self._text, self._file, self._federation, data, settings, self._folder.state_dir)

    def set(self, settings: Sequence[str], unset: Sequence[str] = ()) -> list[str]:
        """Remove some keys, apply some ``KEY=VALUE``, and return the lines for the owner."""
        changes = [read_removal(key) for key in unset]
        changes += [absolute(read_change(setting)) for setting in settings]
        document = changed(self._document, changes)
        text = rewritten(self._text, document)
        policy = checked(text, self._file, self._federation)
        category_changes = [*_replaced_categories(policy, changes), *self._recoded_categories(policy, changes)]
        if category_changes:
            text = rewritten(self._text, changed(document, category_changes))
            policy = checked(text, self._file, self._federation)
        _check_stays_listed(policy, changes)
        check_data_names(policy, self._document, changes)
        warnings = offer_part().check_changes(policy, changes, self._set_command)
        warnings += _kept_units(policy, changes)
        if policy.trust_researchers and any(change.path == ("trustResearchers",) for change in changes):
            warnings.append(TRUST_WARNING)
        as_typed = [*(f"--unset {key}" for key in unset), *settings]
        return [*self.store(text, as_typed), *warnings]

    def _set_command(self, arguments: str) -> str:
        return self._folder.command(f"set {arguments}")

    def _recoded_categories(self, policy: SitePolicy, changes: Sequence[Change]) -> Iterator[Change]:
        """Give the categories their new names when a column first gets ``values``; else its jobs would be refused."""
        with_new_categories = _columns_with(policy, changes, "categories")
        for path, column in _columns_with(policy, changes, "values").items():
            has_other_rules = bool(column.rule().keys() - {"from", "missing", "values"})
            if path in with_new_categories or not column.categories or has_other_rules:
                continue
            _, data_name, _, column_name = path
            with suppress(ClientError, KeyError):  # the former policy may be invalid, or lack the column
                former = self._folder.policy().data[data_name].offer[column_name]
                if former.values:
                    continue
                change = Change((*path, "categories"), _renamed_categories(column) or None)
                document = changed(self._document, [*changes, change])
                # This raises if the new names do not fit the column's kind. The categories then stay as they are.
                checked(rewritten(self._text, document), self._file, self._federation)
                yield change

    def store(self, text: str, settings: Sequence[str]) -> list[str]:
        """Write the audit line and the policy, and return the lines for the owner."""
        if text == self._text:
            return [f"{self._file} has these settings already"]
        lines = [f"changed {self._file}; the agent needs no restart"]
        backup = self._folder.path / "site.yaml.old"
        file = self._file.resolve()
        with self._folder.locked():
            current_text, _ = read_document(file)
            if current_text != self._text:
                raise SettingsError(f"{self._file} has changed meanwhile; run the command again")
            try:
                lost_comments = Counter(comments(self._text)) - Counter(comments(text))
                if lost_comments:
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


def checked(text: str, file: Path, federation: str) -> SitePolicy:
    """Return the policy of a text; raise `SettingsError` if an agent could not use it."""
    if len(text.encode()) > MAX_BYTES:
        raise SettingsError(f"the policy would be larger than {MAX_BYTES:,} bytes; offer fewer columns with categories")
    policy = edited_policy(parse_policy(text), file)
    check_record_rules(policy)
    if (rule := policy.require.federation_rule) and rule.federation != federation:
        raise SettingsError(f"require.secureAggregation names {rule.federation}; write {federation}")
    stated_offer(policy, rows={})  # raises if it does not fit into the catalogue
    return policy


def check_data_names(policy: SitePolicy, before: Document | None, changes: Iterable[Change]) -> None:
    """Raise `SettingsError` if a setting has created a data set without a file, as a misspelt name does."""
    within_entries = [change for change in changes if change.path[0] == "data" and len(change.path) > 2]
    names = {change.path[1] for change in within_entries}
    for name in names & policy.data.keys():
        entry = policy.data[name]
        if entry.path or entry.name:  # a format alone will do, as for synthetic data
            continue
        earlier_names = (before or {}).get("data") or ()
        if name not in earlier_names:
            raise SettingsError(f"a setting names the data set {name!r}, which has no file; correct the name")


def _replace(file: Path, text: str) -> None:
    """Replace a file, and keep its owner and mode, since the agent may run as another user."""
    before = file.stat()
    write_durably(file, [text.encode()])
    file.chmod(before.st_mode)
    if sys.platform != "win32":
        with suppress(PermissionError):
            os.chown(file, before.st_uid, before.st_gid)


def _check_stays_listed(policy: SitePolicy, changes: Iterable[Change]) -> None:
    """Refuse the removal of an entry's ``offer``. It reads like a withdrawal, but would offer all columns."""
    for change in changes:
        if not is_offer(change.path):
            continue
        _, data_name, _ = change.path  # data.NAME.offer
        entry = policy.data.get(data_name)
        if entry is not None and not entry.offer:
            remedy = f"to withdraw the data set, use --unset {dotted_key('data', data_name)}"
            raise SettingsError(f"without {change.key}, jobs could use all columns; {remedy}")


def _columns_with(policy: SitePolicy, changes: Iterable[Change], *fields: str) -> dict[tuple[str, ...], ColumnOffer]:
    """Return the new offer of each column of which one of these fields has changed, by the column's path."""
    columns: dict[tuple[str, ...], ColumnOffer] = {}
    for change in changes:
        match change.path:
            case ("data", data_name, "offer", typed_name, field) if field in fields and data_name in policy.data:
                for name, column in policy.data[data_name].offer.items():
                    if name_key(name) == name_key(typed_name):
                        columns["data", data_name, "offer", name] = column
            case _:
                continue
    return columns


def _remaining_categories(column: ColumnOffer) -> list[str]:
    """Return the categories of a column that are not among its missing values."""
    missing = set(map(value_key, column.missing))
    return [category for category in column.categories or () if value_key(category) not in missing]


def _renamed_categories(column: ColumnOffer) -> list[object]:
    """Return the distinct categories that a column has after its rule ``values``."""
    new_names = {value_key(old): new for old, new in column.values.items()}
    renamed = [new_names.get(value_key(category), category) for category in _remaining_categories(column)]
    distinct = {value_key(name): name for name in renamed}
    return list(distinct.values())


def _replaced_categories(policy: SitePolicy, changes: Iterable[Change]) -> Iterator[Change]:
    """Remove the categories that have become missing values, which a job would otherwise take for classes."""
    for path, column in _columns_with(policy, changes, "missingValues", "missing").items():
        remaining = _remaining_categories(column)
        has_lost_some = len(remaining) < len(column.categories or ())
        if has_lost_some and column.rule().keys() <= {"from", "missing"}:  # another rule could produce them again
            yield Change((*path, "categories"), remaining or None)


def _kept_units(policy: SitePolicy, changes: Sequence[Change]) -> Iterator[str]:
    """Warn of each column whose numbers are converted while its unit stays the same."""
    with_new_unit = _columns_with(policy, changes, "unit")
    for path, column in _columns_with(policy, changes, "factor", "shift").items():
        if column.unit and path not in with_new_unit:
            yield f"{dotted_key(*path, 'unit')} is still {column.unit}; set it if the result has another unit"
