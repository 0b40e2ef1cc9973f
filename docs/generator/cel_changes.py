"""The rules of `immutable_changes` in CEL, generated from the schema.

They apply once a job is accepted. So they are attached to the whole object, where they can read the status.

CEL takes two free-form objects for equal if one key was replaced by another. The rules only tell users at once of most
mistakes; ``status.acceptedSpec`` is what keeps a job unchanged.

The API server evaluates every rule at each status write, too. ``python -m bench status-writes`` measures that.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from fedjob_operator._api.accepted_spec import ALWAYS, WHILE_SUSPENDED
from generator.cel import FORBIDDEN, Validation

Schema: TypeAlias = Mapping[str, Any]

_GROUPS: Final = "spec.clientGroups"
_GROUP: Final = "spec.clientGroups[0]"

_IS_PENDING: Final = "!has(self.status) || (self.status.?layout.orValue([]).size() == 0 && !has(self.status.volume))"
"""True until the job is accepted, or has taken a volume."""
_IS_SUSPENDED: Final = "oldSelf.spec.suspend || self.?status.?phase.orValue('') == 'Suspended'"
"""A resumed job stays in that phase for as long as the cluster refuses its pods."""
_IS_BEFORE_ROUND_1: Final = (
    "(self.?status.?rounds.?committed.orValue(0) < 1 && "
    "(self.?status.?currentRound.?number.orValue(0) < 1 || "
    "self.status.currentRound.?state.orValue('Provisioning') == 'Provisioning'))"
)
"""The twin of `has_opened_round_1`."""
_MAY_CHANGE_PODS: Final = f"{_IS_SUSPENDED} || self.?status.?completionTime.hasValue() || {_IS_BEFORE_ROUND_1}"
_MAY_CORRECT_CODE: Final = (
    "(self.spec.?code.?git.hasValue() && oldSelf.spec.?code.?git.hasValue() && "
    "((!has(self.status.startTime) && !has(self.status.volume)) || "
    "(has(self.status.code) && !self.status.code.?isPrepared.orValue(false)))) || "
    "(has(self.spec.code) && has(oldSelf.spec.code) && self.status.?phase.orValue('') == 'Failed')"
)
"""The twin of `may_correct_code`, for code from Git, and of `spec_if_reopened`."""
_IS_STATUS_WRITE: Final = "!has(oldSelf.status) || self.status != oldSelf.status"
"""No request changes both status and spec."""
_HAS_NO_FURTHER_ROUND: Final = (
    "self.?status.?privacy.?isExhausted.orValue(false) || "
    "self.?status.?reason.orValue('') in ['Converged', 'SealBroken']"
)
"""The cases of `obstacle` that no other edit can remove, and in which users may expect more rounds to help."""

_FIXED: Final = "cannot be changed once the job is accepted; create a new job"
_FIXED_WITH_PODS: Final = "cannot be changed unless the job is suspended, is finished, or has not opened round 1"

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
        if _has_mutable_part(field, field_path):
            yield from _guarded_fields(field, field_path)
        elif not ALWAYS.fullmatch(field_path):
            yield field_path


def _has_mutable_part(schema: Schema, path: str) -> bool:
    for name, field in schema.get("properties", {}).items():
        field_path = f"{path}.{name}"
        if ALWAYS.fullmatch(field_path) or WHILE_SUSPENDED.fullmatch(field_path):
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
    elif path == "spec.code":
        rule = f"{rule} || {_IS_PENDING} || {_MAY_CORRECT_CODE}"
        message = f"{_FIXED} (the code of a failed job can be corrected, and code from Git until the job has started)"
    elif WHILE_SUSPENDED.fullmatch(path):
        rule = f"{rule} || {_IS_PENDING} || {_MAY_CHANGE_PODS}"
        message = _FIXED_WITH_PODS
    else:
        rule = f"{rule} || {_IS_PENDING}"
        message = _FIXED
    return Validation(rule=rule, message=message, field=f".{path}", reason=FORBIDDEN)


def _groups_rule(spec: Schema) -> Validation:
    """Return one rule for all edits of groups, so that a status write skips them with one comparison."""
    checks = list(_group_checks(spec["properties"]["clientGroups"]["items"]))
    all_pass = " && ".join(f"({check})" for check, _ in checks)
    first_failure = "".join(f"!({check}) ? '{message}' : " for check, message in checks)
    return Validation(
        rule=f"{_IS_PENDING} || {_IS_STATUS_WRITE} || ({all_pass})",
        message=_FIXED,
        message_expression=f"{first_failure}'{_FIXED}'",
        field=f".{_GROUPS}",
        reason=FORBIDDEN,
    )


def _group_checks(group: Schema) -> Iterator[tuple[str, str]]:
    """Yield each expression that an edit of the groups must satisfy, with its message."""
    for path in _guarded_fields(group, _GROUP):
        name = path.removeprefix(f"{_GROUP}.")
        is_unchanged = _same_in_groups(_optional(f"g.{name}"))
        if name == "name":
            yield is_unchanged, f"the names and the order of the groups {_FIXED}"
        elif WHILE_SUSPENDED.fullmatch(path):
            yield f"{_MAY_CHANGE_PODS} || {is_unchanged}", f"{name} of a group {_FIXED_WITH_PODS}"
        else:
            yield is_unchanged, f"{name} of a group {_FIXED}"
    yield (
        _same_in_groups("g.?external.?federation.hasValue() ? g.external.members.join(',') : ''"),
        "external.members cannot be changed in a federation, whose sites approve the list; start a new job",
    )
    fits_layout = "self.status.layout.all(e, e.group != g.name || g.replicas <= e.count)"
    all_fit = f"self.{_GROUPS}.all(g, !has(g.replicas) || {fits_layout})"
    yield (
        f"{_same_in_groups('g.?replicas')} || !has(self.status.layout) || {all_fit}",
        "replicas of a group are more than its maxReplicas, or more than its initial replicas",
    )


def _same_in_groups(value: str) -> str:
    """Return an expression that is true if a value of each group ``g`` is unchanged."""
    return f"self.{_GROUPS}.map(g, {value}) == oldSelf.{_GROUPS}.map(g, {value})"


def _optional(selection: str) -> str:
    """Return a selection such as ``g.data.path`` in a form that can be compared even if a field is absent."""
    return selection.replace(".", ".?")
