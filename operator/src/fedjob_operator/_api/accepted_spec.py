"""Record the spec of an accepted job, and apply only the allowed edits to that record.

The API server cannot refuse every edit: it takes two free-form objects for equal if one key was replaced by another.

So the decision writes the spec into ``status.acceptedSpec``, and parsing a job calls `spec_in_effect`. No reader then
sees a spec that did not run.
"""

import re
from dataclasses import dataclass
from typing import Any, Final

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import Document, Phase, dump

ALWAYS: Final = re.compile(
    r"spec\.(?:suspend|rounds|inputs|stop|serve|activeDeadlineSeconds|startupDeadlineSeconds|ttlSecondsAfterFinished"
    r"|roundPolicy\.deadlineSeconds|evaluation\.deadlineSeconds|clientGroups\[\d+\]\.replicas"
    r"|clientGroups\[\d+\]\.external\.members|clientState|commonMetadata|results)"
)
"""Fields that may be changed at any time, within limits."""
WHILE_SUSPENDED: Final = re.compile(
    r"spec\.(?:clientGroups\[\d+\]\.(?:device|gpus|image|template)|evaluation\.(?:gpus|template)"
    r"|aggregator\.template)"
)
"""Fields that describe pods, and may be changed before round 1, and while the job is suspended or finished."""
_UNTIL_THE_END: Final = re.compile(r"spec\.(?:rounds|stop|clientGroups\[\d+\]\.(?:replicas|external\.members))")
"""The fields of `ALWAYS` that reports describe. After the training, they change only if it is continued."""
_ABSENT: Final = object()


def spec_record(spec: FederatedJobSpec) -> str:
    """Return a spec as the text of ``status.acceptedSpec``.

    As text, it has no fields that the API server would validate and track at each status write.
    """
    return spec.model_dump_json(by_alias=True, exclude_none=True)


def pod_fields(spec: FederatedJobSpec) -> list[object]:
    """Return the values of the fields in `WHILE_SUSPENDED`, and the code."""
    groups = [(group.device, group.gpus, group.image, group.template) for group in spec.client_groups]
    return [*groups, spec.evaluation.gpus, spec.evaluation.template, spec.aggregator.template, spec.code]


def checked_record(record: str) -> str:
    """Return the text of ``status.acceptedSpec``; raise `ValueError` if it is not a spec."""
    try:
        FederatedJobSpec.model_validate_json(record)
    except ValueError:
        raise ValueError("is damaged, or of a newer fedjob; remove it to accept the current spec") from None
    return record


def spec_in_effect(
    record: str,
    edited: FederatedJobSpec,
    phase: Phase,
    *,
    has_training_ended: bool = False,
    is_before_round_1: bool = False,
    may_correct_code: bool = False,
) -> tuple[FederatedJobSpec, tuple[str, ...]]:
    """Return the accepted spec with the allowed edits, and the paths of the fields whose edits are ignored.

    Args:
        record: The text of ``status.acceptedSpec``.
        edited: The spec that the resource has now.
        phase: The phase in the status.
        has_training_ended: Whether the job only waits for its results to be written.
        is_before_round_1: Whether the job is unfinished, and has not opened round 1.
        may_correct_code: Whether code from Git may be replaced by other code from Git.
    """
    if record == spec_record(edited):
        return edited, ()
    accepted = FederatedJobSpec.model_validate_json(record)
    merge = _Merge(
        may_change_pods=is_before_round_1 or phase is Phase.SUSPENDED or accepted.suspend or edited.suspend,
        may_change_code=may_correct_code and all(spec.code and spec.code.git for spec in (accepted, edited)),
        is_finished=phase in (Phase.COMPLETE, Phase.FAILED),
        has_training_ended=has_training_ended,
        ignored=[],
    )
    document = merge.value("spec", dump(accepted), dump(edited))
    return FederatedJobSpec.model_validate(document), tuple(merge.ignored)


def spec_if_reopened(record: str, edited: FederatedJobSpec, phase: Phase) -> FederatedJobSpec:
    """Return the accepted spec with the edits that apply if a job is continued after its end."""
    accepted = FederatedJobSpec.model_validate_json(record)
    may_change_code = phase is Phase.FAILED and accepted.code is not None and edited.code is not None
    merge = _Merge(
        may_change_pods=True, may_change_code=may_change_code, is_finished=False, has_training_ended=False, ignored=[]
    )
    return FederatedJobSpec.model_validate(merge.value("spec", dump(accepted), dump(edited)))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Merge:
    """Chooses between the accepted and the edited value of each field."""

    may_change_pods: bool
    may_change_code: bool
    is_finished: bool
    has_training_ended: bool
    ignored: list[str]
    """Collects the paths of the edits that are left out."""

    def value(self, path: str, accepted: Any, edited: Any) -> Any:
        """Return the value in effect at a path. Sections and groups are compared field by field; templates as one."""
        if accepted == edited:
            return accepted
        if self._is_allowed(path, accepted, edited):
            return edited
        if isinstance(accepted, dict) and isinstance(edited, dict) and not WHILE_SUSPENDED.fullmatch(path):
            return self._fields(path, accepted, edited)
        if path == "spec.clientGroups" and _names(accepted) == _names(edited):
            return [self.value(f"{path}[{index}]", group, edited[index]) for index, group in enumerate(accepted)]
        self.ignored.append(path)
        return accepted

    def _is_allowed(self, path: str, accepted: object, edited: object) -> bool:
        if _UNTIL_THE_END.fullmatch(path):
            return not self.is_finished and not self.has_training_ended
        if path == "spec.code":
            return self.may_change_code
        if path == "spec.results":
            return not self.is_finished
        if WHILE_SUSPENDED.fullmatch(path):
            # The API server refuses a visible edit of a job that trains. So if there is one, the job was suspended
            # or before round 1 at that time, even if no operator saw that.
            is_visible_to_server = not _only_swaps_keys(accepted, edited)
            return self.may_change_pods or is_visible_to_server
        return ALWAYS.fullmatch(path) is not None

    def _fields(self, path: str, accepted: Document, edited: Document) -> Document:
        fields = {}
        for name in accepted | edited:
            value = self.value(f"{path}.{name}", accepted.get(name, _ABSENT), edited.get(name, _ABSENT))
            if value is not _ABSENT:
                fields[name] = value
        return fields


def _only_swaps_keys(accepted: object, edited: object) -> bool:
    """Return whether two objects have as many keys, and the same values under the keys that they share."""
    if not isinstance(accepted, dict) or not isinstance(edited, dict):
        return False
    shared = accepted.keys() & edited.keys()
    return len(accepted) == len(edited) and all(accepted[name] == edited[name] for name in shared)


def _names(groups: list[Document]) -> list[str]:
    return [group["name"] for group in groups]
