"""The rules of `immutable_changes` in CEL, generated from the schema.

They apply once a job cannot start over. So they are attached to the whole object, where they can read the status.

CEL takes two free-form objects for equal if one key was replaced by another. The rules only tell users at once of most
mistakes; ``status.acceptedSpec`` is what keeps a job unchanged.

The API server evaluates every rule at each status write, too. ``python -m bench status-writes`` measures that.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from fedjob_operator._api.accepted_spec import ALWAYS, BETWEEN_ROUNDS, LOCATE_RECORDS, WHILE_SUSPENDED
from fedjob_operator._validation.changes import SETS_RANKS
from generator.cel import FORBIDDEN, Validation

Schema: TypeAlias = Mapping[str, Any]

_GROUPS: Final = "spec.clientGroups"
_GROUP: Final = "spec.clientGroups[0]"

_MAY_CORRECT: Final = (
    "!has(self.status) || (self.status.?rounds.?committed.orValue(0) < 1 && !has(self.status.volume) && "
    "!has(self.status.isUncorrectable))"
)
"""The twin of `may_correct`."""
_HAS_CHARGED_LEDGERS: Final = (
    "self.?status.?restart.?hasChargedLedgers.orValue(false) || "
    "(oldSelf.spec.?privacy.?differential.?unit.orValue('') == 'Record' && "
    "self.?status.?currentRound.?number.orValue(self.?status.?failedRound.?number.orValue(0)) > 0)"
)
"""The twin of `has_charged_ledgers`."""
_AWAITS_UNDO: Final = "(self.?status.?reason.orValue('') == 'InvalidSpec' && !has(self.status.completionTime))"
"""The operator has refused an edit, such as a correction that came a moment too late. Undoing it is an edit too."""
_IS_FREE: Final = f"{_MAY_CORRECT} || {_AWAITS_UNDO}"
_MAY_MOVE_RECORDS: Final = f"(({_MAY_CORRECT}) && !({_HAS_CHARGED_LEDGERS})) || {_AWAITS_UNDO}"
_IS_SUSPENDED: Final = "oldSelf.spec.suspend || self.?status.?phase.orValue('') == 'Suspended'"
"""A resumed job stays in that phase for as long as the cluster refuses its pods."""
_MAY_CHANGE_PODS: Final = f"{_IS_SUSPENDED} || self.?status.?completionTime.hasValue()"
_MAY_CHANGE_CODE: Final = (
    "has(self.spec.code) && has(oldSelf.spec.code) && (self.status.?phase.orValue('') == 'Failed' || "
    "(has(self.status.code) && !self.status.code.?isPrepared.orValue(false)))"
)
"""The twin of `Stage.may_change_code`."""
_IS_STATUS_WRITE: Final = "!has(oldSelf.status) || self.status != oldSelf.status"
"""No request changes both status and spec."""
_HAS_NO_FURTHER_ROUND: Final = (
    "(self.?status.?privacy.?isExhausted.orValue(false) && self.status.?rounds.?committed.orValue(0) > 0) || "
    "self.?status.?reason.orValue('') in ['Converged', 'SealBroken']"
)
"""The cases of `obstacle` that no other edit can remove, and in which users may expect more rounds to help."""

_FIXED: Final = "cannot be changed once round 1 is committed, or privacy depends on it; create a new job"
_FIXED_WITH_PODS: Final = "cannot be changed unless the job is suspended, is finished, or has not committed round 1"
_OLD_GROUPS: Final = f"oldSelf.{_GROUPS}"
_NEW_GROUPS: Final = f"self.{_GROUPS}"
_IS_ACCEPTED: Final = "self.status.layout.exists(e, e.group == g.name)"
"""False for a group ``g`` that is being added, or whose addition is still pending."""

# A status write must never be refused because of the spec, so unchanged values always pass.
_ROUNDS: Final = (
    Validation(
        rule="self.spec.rounds == oldSelf.spec.rounds || "
        "self.spec.rounds >= self.?status.?rounds.?committed.orValue(0)",
        message="is less than the number of committed rounds",
        field=".spec.rounds",
    ),
    Validation(
        rule=f"self.spec.rounds <= oldSelf.spec.rounds || !({_HAS_NO_FURTHER_ROUND})",
        message="cannot be raised: the job has converged, has spent its privacy budget, or has a broken seal",
        field=".spec.rounds",
        reason=FORBIDDEN,
    ),
)


def change_rules(spec: Schema) -> Iterator[Validation]:
    """Yield the rules on edits of a job, given the structural schema of its spec."""
    for path in _guarded_fields(spec, "spec"):
        yield _groups_rule(spec) if path == _GROUPS else _field_rule(path)
    yield from _ROUNDS


def _guarded_fields(schema: Schema, path: str) -> Iterator[str]:
    """Yield the paths of the largest parts of an object that can be compared as a whole."""
    for name, field in schema["properties"].items():
        field_path = f"{path}.{name}"
        if ALWAYS.fullmatch(field_path) or BETWEEN_ROUNDS.fullmatch(field_path):
            continue
        if _has_mutable_part(field, field_path):
            yield from _guarded_fields(field, field_path)
        else:
            yield field_path


def _has_mutable_part(schema: Schema, path: str) -> bool:
    for name, field in schema.get("properties", {}).items():
        field_path = f"{path}.{name}"
        if any(fields.fullmatch(field_path) for fields in (ALWAYS, BETWEEN_ROUNDS, WHILE_SUSPENDED)):
            return True
        if _has_mutable_part(field, field_path):
            return True
    return False


def _field_rule(path: str) -> Validation:
    selection = _optional(f".{path}")
    # The API server estimates the cost of comparing two lists, but not that of two optional values.
    rule = f"[self{selection}] == [oldSelf{selection}]"
    if path == "spec.managedBy":  # it decides which controller may accept the job
        message = "cannot be changed"
    elif path.startswith("spec.code."):
        rule = f"{rule} || {_IS_FREE} || ({_MAY_CHANGE_CODE})"
        message = f"{_FIXED} (the code of a failed job can be corrected)"
    elif WHILE_SUSPENDED.fullmatch(path):
        rule = f"{rule} || {_IS_FREE} || {_MAY_CHANGE_PODS}"
        message = _FIXED_WITH_PODS
    else:
        rule = f"{rule} || {_MAY_MOVE_RECORDS if LOCATE_RECORDS.fullmatch(path) else _IS_FREE}"
        message = _FIXED
    return Validation(rule=rule, message=message, field=f".{path}", reason=FORBIDDEN)


class _Check(NamedTuple):
    """An expression that an edit of the groups must satisfy, unless its exemption holds."""

    rule: str
    message: str
    exemption: str = "false"
    shortcut: str = ""
    """A cheaper expression that passes most edits. The message, which is computed only for a refusal, needs none."""

    @property
    def quick_rule(self) -> str:
        return f"{self.shortcut} || {self.rule}" if self.shortcut else self.rule


def _groups_rule(spec: Schema) -> Validation:
    """Return one rule for all edits of groups, so that a status write skips them with one comparison."""
    by_exemption: dict[str, list[_Check]] = {}  # each is written once, since the CRD has little room
    for check in _group_checks(spec["properties"]["clientGroups"]["items"]):
        by_exemption.setdefault(check.exemption, []).append(check)
    conditions = []
    messages = []
    for exemption, checks in by_exemption.items():
        all_pass = " && ".join(f"({check.quick_rule})" for check in checks)
        conditions.append(f"({exemption} || {all_pass})")
        first_failure = "".join(f"!({check.rule}) ? '{check.message}' : " for check in checks)
        messages.append(f"({exemption}) ? '' : {first_failure}''")
    return Validation(
        rule=f"{_MAY_MOVE_RECORDS} || {_IS_STATUS_WRITE} || !has(self.status.layout) || ({' && '.join(conditions)})",
        message=_FIXED,
        message_expression=f"[{', '.join(messages)}, '{_FIXED}'].filter(m, m != '')[0]",
        field=f".{_GROUPS}",
        reason=FORBIDDEN,
    )


def _group_checks(group: Schema) -> Iterator[_Check]:
    """Yield the checks of an edit of the groups."""
    for path in (*_guarded_fields(group, _GROUP), f"{_GROUP}.training.batchSize"):
        name = path.removeprefix(f"{_GROUP}.")
        value = _optional(f"g.{name}")
        if name == "name":
            message = "groups can only be added at the end; to leave one out, set its replicas to 0"
            yield _Check(_keeps_names(), message)
        elif WHILE_SUSPENDED.fullmatch(path):
            yield _unchanged(value, f"{name} of a group {_FIXED_WITH_PODS}", f"{_MAY_CORRECT} || {_MAY_CHANGE_PODS}")
        elif LOCATE_RECORDS.fullmatch(path) or name.startswith("external."):
            yield _unchanged(value, f"{name} of a group {_FIXED}")
        else:
            yield _unchanged(value, f"{name} of a group {_FIXED}", _MAY_CORRECT)
    yield _unchanged(
        "g.?external.?federation.hasValue() ? g.external.members.join(',') : ''",
        "external.members cannot be changed in a federation, whose sites approve the list; start a new job",
    )
    default_ranks = "g.?nodes.orValue(1) > 1 && !has(g.torchrunProcesses) && g.gpus > 1 ? g.gpus : 1"
    yield _unchanged(default_ranks, f"gpus of a group {SETS_RANKS}", _MAY_CORRECT)
    message = "further clients would repartition the data; add a group whose data have their own name"
    yield _Check(_keeps_partitions(), message)


def _keeps_names() -> str:
    """Return an expression that is true if the accepted groups still come first, in their order."""
    are_added_last = f"{_NEW_GROUPS}.map(g, {_IS_ACCEPTED} ? 0 : 1).isSorted()"
    return f"({_unchanged('g.name', '').quick_rule}) && {are_added_last}"


def _keeps_partitions() -> str:
    """Return the twin of the rule on partitions in `_why_no_more_clients`. A partitioned group has one layout entry."""
    has_own_data_set = "g.?data.?name.hasValue()"
    is_partitioned = f"g.?data.?partition.hasValue() || (!{has_own_data_set} && self.spec.?data.?partition.hasValue())"
    fits = "g.?replicas.orValue(0) <= e.count && g.?maxReplicas.orValue(0) <= e.count"
    keeps_parts = f"{_IS_ACCEPTED} ? self.status.layout.all(e, e.group != g.name || ({fits})) : {has_own_data_set}"
    sizes = "[g.?replicas.orValue(0), g.?maxReplicas.orValue(0)]"
    has_same_sizes = f"{_NEW_GROUPS}.map(g, {sizes}) == {_OLD_GROUPS}.map(g, {sizes})"
    return f"{has_same_sizes} || {_NEW_GROUPS}.all(g, !({is_partitioned}) || ({keeps_parts}))"


def _unchanged(value: str, message: str, exemption: str = "false") -> _Check:
    """Return the check that a value of each accepted group ``g`` is unchanged."""
    is_same = f"{_NEW_GROUPS}.map(g, {value}) == {_OLD_GROUPS}.map(g, {value})"
    of_accepted = f"{_NEW_GROUPS}.map(g, {_IS_ACCEPTED}, {value}) == {_OLD_GROUPS}.map(g, {_IS_ACCEPTED}, {value})"
    return _Check(of_accepted, message, exemption, shortcut=is_same)


def _optional(selection: str) -> str:
    """Return a selection such as ``g.data.path`` in a form that can be compared even if a field is absent."""
    return selection.replace(".", ".?")
