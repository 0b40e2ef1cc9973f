"""Parse the field ``bases`` of a site's policy: the pretrained models that jobs may load.

An entry is ``NAME``, ``NAME@REVISION``, or ``{NAME: FOLDER}`` for the site's own copy, which replaces the download.
"""

import re
from typing import Annotated, Any, Final, TypeAlias

from pydantic import BeforeValidator, Field

from fedjob_protocol._federation.bases import split_base
from fedjob_protocol.wire import Message

MAX_BASES: Final = 1000
_NAME: Final = r"(\w[-.\w]{0,95}/)?\w[-.\w]{0,95}"
"""A model's name with an optional owner, such as ``timm/resnet18.a1_in1k``."""


class ListedBase(Message):
    """A pretrained model that jobs may fine-tune."""

    name: str
    """As in ``model.parameters.base``."""
    revision: str | None = None
    """The only commit that is allowed; ``None``: the newest of the main branch."""
    folder: str | None = None
    """The site's own copy, which replaces the download."""

    @property
    def stated(self) -> str:
        """The entry without its folder, as a server may read it."""
        return self.name if self.revision is None else f"{self.name}@{self.revision}"


def _parse_list(value: Any) -> list[ListedBase]:
    """Read names, and mappings of names to folders; raise `ValueError`."""
    if not isinstance(value, list | dict):
        raise ValueError("expected a list in brackets, as in [NAME, NAME@REVISION, {NAME: FOLDER}]")  # noqa: TRY004 - for pydantic
    entries = [value] if isinstance(value, dict) else value
    bases: list[ListedBase] = []
    for entry in entries:
        if isinstance(entry, dict):
            bases += [_local_copy(name, folder) for name, folder in entry.items()]
        else:
            bases.append(_parse_name(entry))
    names = [base.stated for base in bases]
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"{name} is given twice; remove one")
    return bases


def _parse_name(text: Any) -> ListedBase:
    """Parse ``NAME`` or ``NAME@REVISION``; raise `ValueError`, also for anything but a text."""
    name, revision = split_base(text) if isinstance(text, str) else ("", None)
    if not re.fullmatch(_NAME, name, re.ASCII) or ".." in name:
        raise ValueError(f"{text!r} is no name such as timm/resnet18.a1_in1k; write a folder as {{NAME: FOLDER}}")
    if revision is not None and not re.fullmatch("[0-9a-f]{40}", revision):
        raise ValueError(f"the revision of {name} is no commit; write its 40 digits, since a branch or tag can move")
    return ListedBase(name=name, revision=revision)


def _local_copy(text: Any, folder: Any) -> ListedBase:
    if not isinstance(folder, str) or not folder:
        raise ValueError(f"the folder of {text} is {folder!r}; write its path")
    return _parse_name(text).model_copy(update={"folder": folder})


ListedBases: TypeAlias = Annotated[tuple[ListedBase, ...], Field(max_length=MAX_BASES), BeforeValidator(_parse_list)]
