"""Record the spec of an accepted job, and apply only the allowed edits to that record.

The API server cannot refuse every edit: it takes two free-form objects for equal if one key was replaced by another.
And some edits have to wait for the end of a round.

So the decision writes the spec into ``status.acceptedSpec``, and parsing a job calls `spec_in_effect`. No reader then
sees a spec that did not run. An edit that is allowed, but not in effect yet, is *pending*.

A field that none of the patterns here names can be corrected until round 1 is committed, and is fixed from then on.
"""

import re
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import Document, dump
from fedjob_protocol._policy.script_commands import processes_per_node

ALWAYS: Final = re.compile(
    r"spec\.(?:suspend|rounds|inputs|stop|serve|activeDeadlineSeconds|startupDeadlineSeconds|ttlSecondsAfterFinished"
    r"|objective|roundPolicy\.deadlineSeconds|evaluation\.deadlineSeconds|aggregator\.storage\.keepEveryRounds"
    r"|clientGroups\[\d+\]\.external\.members|clientState|commonMetadata|results)"
)
"""Fields that may be changed at any time, within limits."""
BETWEEN_ROUNDS: Final = re.compile(
    r"spec\.(?:training\.(?:learningRate|learningRateSchedule|epochs|localSteps)|code\.groups"
    r"|clientGroups\[\d+\]\.(?:args|training|replicas|maxReplicas))"
)
"""Fields whose edit holds from the next round that is not open, within limits. So does an added group."""
WHILE_SUSPENDED: Final = re.compile(
    r"spec\.(?:clientGroups\[\d+\]\.(?:device|gpus|resources|image|template)|evaluation\.(?:gpus|resources|template)"
    r"|aggregator\.template)"
)
"""Fields that describe pods, and may be changed while the job is suspended or finished."""
LOCATE_RECORDS: Final = re.compile(
    r"spec\.(?:seed|data|aggregator\.storage\.(?:size|storageClassName|continueFrom)"
    r"|clientGroups\[\d+\]\.(?:name|replicas|maxReplicas|clientsPerPod|data|external|volumeClaimTemplates))"
)
"""Fields that decide which ledger of differential privacy covers a record."""
_UNTIL_THE_END: Final = re.compile(r"spec\.(?:rounds|objective|stop|clientGroups\[\d+\]\.external\.members)")
"""The fields of `ALWAYS` that reports describe. After the training, they change only if it is continued."""
_MEMBERS: Final = re.compile(r"spec\.clientGroups\[\d+\]\.external\.members")
GROUPS: Final = "spec.clientGroups"
_ABSENT: Final = object()


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """The facts of a job's status that decide which edits it takes. The defaults are those of a job that trains."""

    may_correct: bool = False
    """The job can still start over, with any spec."""
    has_charged_ledgers: bool = False
    """Its clients may have spent some of their records' privacy budget."""
    may_change_pods: bool = False
    may_change_code: bool = False
    is_finished: bool = False
    has_training_ended: bool = False
    """The job only waits for its results to be written."""


class Merged(NamedTuple):
    """An accepted spec with the allowed edits."""

    spec: FederatedJobSpec
    """With those that are in effect."""
    next_spec: FederatedJobSpec
    """Also with the pending ones."""
    ignored: tuple[str, ...] = ()
    """The paths of the fields whose edits are not allowed."""


def spec_record(spec: FederatedJobSpec) -> str:
    """Return a spec as the text of ``status.acceptedSpec``.

    As text, it has no fields that the API server would validate and track at each status write.
    """
    return spec.model_dump_json(by_alias=True, exclude_none=True)


def checked_record(record: str) -> str:
    """Return the text of ``status.acceptedSpec``; raise `ValueError` if it is not a spec."""
    try:
        FederatedJobSpec.model_validate_json(record)
    except ValueError:
        raise ValueError("is damaged, or of a newer fedjob; remove it to accept the current spec") from None
    return record


def is_correction(accepted: FederatedJobSpec, edited: FederatedJobSpec, stage: Stage) -> bool:
    """Return whether an edit may make the job start over. It must not move a record to a ledger that has spent less."""
    if not stage.may_correct:
        return False
    if not stage.has_charged_ledgers:
        return True
    has_same_groups = len(accepted.client_groups) == len(edited.client_groups)
    return has_same_groups and not changed_fields(accepted, edited, LOCATE_RECORDS)


def changed_fields(
    old: FederatedJobSpec, new: FederatedJobSpec, fields: re.Pattern[str]
) -> dict[str, tuple[object, object]]:
    """Return both values of each matching field that differs, by its path. Added groups are left out."""
    changed = {}

    def compare(path: str, before: Any, after: Any) -> None:
        if before == after:
            return
        if fields.fullmatch(path):
            changed[path] = (before, after)
        elif path == GROUPS:
            for index, (old_group, new_group) in enumerate(zip(before, after, strict=False)):
                compare(f"{path}[{index}]", old_group, new_group)
        elif isinstance(before, dict) and isinstance(after, dict):
            for name in before | after:
                compare(f"{path}.{name}", before.get(name), after.get(name))

    compare("spec", dump(old), dump(new))
    return changed


def spec_in_effect(record: str, edited: FederatedJobSpec, stage: Stage = Stage()) -> Merged:
    """Return the spec in ``status.acceptedSpec`` with the allowed ones of the edits in the resource's present spec."""
    if record == spec_record(edited):
        return Merged(edited, edited)
    accepted = FederatedJobSpec.model_validate_json(record)
    has_ended = stage.is_finished or stage.has_training_ended
    stage = replace(stage, may_correct=is_correction(accepted, edited, stage))
    rounds_wait = _has_cosine(accepted, edited) and not stage.may_correct
    now = _Merge(stage=stage, takes_pending=False, rounds_wait=rounds_wait, ignored=[])
    spec = now.spec(accepted, edited)
    if not now.ignored:
        return Merged(spec, spec)
    if stage.may_correct:
        return Merged(spec, edited, tuple(now.ignored) if has_ended else ())
    going_on = replace(stage, is_finished=False, has_training_ended=False)
    later = _Merge(stage=going_on, takes_pending=True, rounds_wait=False, ignored=[])
    next_spec = later.spec(accepted, edited)
    return Merged(spec, next_spec, tuple(now.ignored if has_ended else later.ignored))


def _has_cosine(*specs: FederatedJobSpec) -> bool:
    """Return whether the number of rounds enters the learning rate, which all tasks of a round must share."""
    schedules = (spec.training.learning_rate_schedule for spec in specs)
    return any(schedule.name == "Cosine" for schedule in schedules if schedule)


def without_pending(accepted: FederatedJobSpec, wanted: FederatedJobSpec) -> FederatedJobSpec:
    """Return a spec whose edits are known to be allowed, without those that hold only from a later round."""
    document = dump(wanted)
    former = dump(accepted)
    if _has_cosine(accepted, wanted):
        document["rounds"] = former["rounds"]
    del document["clientGroups"][len(former["clientGroups"]) :]
    for name in ("training", "code"):
        _restore(f"spec.{name}", former.get(name, {}), document.get(name, {}))
    for index, group in enumerate(document["clientGroups"]):
        _restore(f"{GROUPS}[{index}]", former["clientGroups"][index], group)
    return FederatedJobSpec.model_validate(document)


def _restore(path: str, former: Document, section: Document) -> None:
    """Give the fields of a section that change between rounds their former values."""
    for name in former | section:
        if not BETWEEN_ROUNDS.fullmatch(f"{path}.{name}"):
            continue
        if name in former:
            section[name] = former[name]
        else:
            del section[name]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Merge:
    """Chooses between the accepted and the edited value of each field."""

    stage: Stage
    takes_pending: bool
    rounds_wait: bool
    ignored: list[str]
    """Collects the paths of the edits that are left out."""

    def spec(self, accepted: FederatedJobSpec, edited: FederatedJobSpec) -> FederatedJobSpec:
        return FederatedJobSpec.model_validate(self._value("spec", dump(accepted), dump(edited)))

    def _value(self, path: str, accepted: Any, edited: Any) -> Any:
        """Return the value in effect at a path. Sections and groups are compared field by field; templates as one."""
        if accepted == edited:
            return accepted
        if self._is_allowed(path, accepted, edited):
            return edited
        is_section = not WHILE_SUSPENDED.fullmatch(path) and not BETWEEN_ROUNDS.fullmatch(path)
        if isinstance(accepted, dict) and isinstance(edited, dict) and is_section:
            return self._fields(path, accepted, edited)
        if path == GROUPS and _names(accepted) == _names(edited[: len(accepted)]):
            return self._groups(accepted, edited)
        self.ignored.append(path)
        return accepted

    def _is_allowed(self, path: str, accepted: object, edited: object) -> bool:
        stage = self.stage
        if stage.may_correct and (_MEMBERS.fullmatch(path) or not ALWAYS.fullmatch(path)):
            return False  # it waits until the job starts over
        if BETWEEN_ROUNDS.fullmatch(path) or (path == "spec.rounds" and self.rounds_wait):
            return self.takes_pending
        if _UNTIL_THE_END.fullmatch(path):
            return not stage.is_finished and not stage.has_training_ended
        if path == "spec.code":
            has_code = _ABSENT not in (accepted, edited)
            return stage.may_change_code and has_code and not stage.is_finished
        if path == "spec.results":
            return not stage.is_finished
        if WHILE_SUSPENDED.fullmatch(path):
            # The API server refuses a visible edit of a job that trains. So if there is one, the job was suspended
            # or before round 1 at that time, even if no operator saw that.
            is_visible_to_server = not _only_swaps_keys(accepted, edited)
            return stage.may_change_pods or is_visible_to_server
        return ALWAYS.fullmatch(path) is not None

    def _fields(self, path: str, accepted: Document, edited: Document) -> Document:
        fields = {}
        for name in accepted | edited:
            value = self._value(f"{path}.{name}", accepted.get(name, _ABSENT), edited.get(name, _ABSENT))
            if value is not _ABSENT:
                fields[name] = value
        return fields

    def _groups(self, accepted: list[Document], edited: list[Document]) -> list[Document]:
        groups = [self._value(f"{GROUPS}[{index}]", group, edited[index]) for index, group in enumerate(accepted)]
        for index, (before, group) in enumerate(zip(accepted, groups, strict=True)):
            if _processes(before) != _processes(group):  # each rank has stored its own shard
                groups[index] = {**group, "gpus": before.get("gpus", 0)}
                self.ignored.append(f"{GROUPS}[{index}].gpus")
        added = edited[len(accepted) :]
        if self.takes_pending:
            return [*groups, *added]
        if added:
            self.ignored.append(GROUPS)
        return groups


def _processes(group: Document) -> int | None:
    return processes_per_node(group.get("torchrunProcesses"), nodes=group.get("nodes"), gpus=group.get("gpus", 0))


def _only_swaps_keys(accepted: object, edited: object) -> bool:
    """Return whether two objects have as many keys, and the same values under the keys that they share."""
    if not isinstance(accepted, dict) or not isinstance(edited, dict):
        return False
    shared = accepted.keys() & edited.keys()
    return len(accepted) == len(edited) and all(accepted[name] == edited[name] for name in shared)


def _names(groups: list[Document]) -> list[str]:
    return [group["name"] for group in groups]
