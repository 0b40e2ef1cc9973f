"""The field ``commonMetadata`` of a job, a Federation and the Helm chart, and the keys that it may have."""

import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Final

from pydantic import Field, Strict

from fedjob_operator._api.types import Text
from fedjob_protocol.wire import DNS_1123_SUBDOMAIN, Message

_NAME: Final = r"[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?"
"""The value of a label, and the part of a key after its prefix."""
_MAX_NAME: Final = 63
_MAX_PREFIX: Final = 253
_RESERVED: Final = {
    r"fedjob\.dev/.*|app\.kubernetes\.io/(managed-by|name|component)": "belongs to fedjob; choose another key",
    r"kueue\.x-k8s\.io/.*": "would also apply to the aggregator; set it in the job's metadata.labels, or in a template",
    r"(container\.)?(apparmor|seccomp)\.security\.(alpha|beta)\.kubernetes\.io/.*": (
        "changes the security of pods; set securityContext in a template"
    ),
}
"""Patterns of the keys that are refused, with the reason."""
_DEMAND: Final = re.compile(r"denied (the )?request.*(label|annotation)", re.IGNORECASE | re.DOTALL)
"""A refusal by an admission policy or a webhook that is about metadata."""

LabelValue = Annotated[str, Strict(), Field(max_length=_MAX_NAME, pattern=f"^({_NAME})?$")]


class CommonMetadata(Message):
    """Labels and annotations for every object that fedjob creates. Those of a template take precedence."""

    labels: Mapping[str, LabelValue] = Field(default={}, max_length=64)
    """Labels, such as a cost centre. Default: none."""
    annotations: Mapping[str, Text] = Field(default={}, max_length=64)
    """Annotations. Default: none."""


def key_problem(key: str) -> str | None:
    """Return why a key cannot be put on every object; ``None`` if it can."""
    if not _is_qualified_name(key):
        return "is not a valid key; write a name of at most 63 characters, such as team or example.com/cost-centre"
    return next((reason for pattern, reason in _RESERVED.items() if re.fullmatch(pattern, key)), None)


def refused_keys(common: CommonMetadata | None) -> Iterator[str]:
    """Yield a sentence about each key that is not allowed."""
    if common is None:
        return
    for kind, keys in (("label", common.labels), ("annotation", common.annotations)):
        for key in keys:
            if problem := key_problem(key):
                yield f'the {kind} "{key[:_MAX_PREFIX]}" {problem}'


def with_metadata_advice(refusal: str) -> str:
    """Return a message of the API server, with the remedy if a policy seems to demand a label or an annotation."""
    if _DEMAND.search(refusal):
        return f"{refusal}; spec.commonMetadata sets labels and annotations on every object"
    return refusal


def _is_qualified_name(key: str) -> bool:
    prefix, slash, name = key.rpartition("/")
    if len(prefix) > _MAX_PREFIX or len(name) > _MAX_NAME:
        return False
    if slash and not re.fullmatch(DNS_1123_SUBDOMAIN, prefix):
        return False
    return re.fullmatch(_NAME, name) is not None
