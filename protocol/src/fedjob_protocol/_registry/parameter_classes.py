"""The tables of the registry that give the class of each built-in's parameters."""

from collections.abc import Iterator, Mapping
from pkgutil import resolve_name
from typing import cast

from typing_extensions import override

from fedjob_protocol.wire import Message


class ParameterClasses(Mapping[str, type[Message]]):
    """Classes by name. One that is given as ``module:name`` belongs to a workload, and is imported on look-up."""

    def __init__(self, classes: Mapping[str, type[Message] | str]) -> None:
        self._classes = classes

    @override
    def __getitem__(self, name: str) -> type[Message]:
        found = self._classes[name]
        return cast("type[Message]", resolve_name(found)) if isinstance(found, str) else found

    @override
    def __contains__(self, name: object) -> bool:
        return name in self._classes  # the inherited method would import the class

    @override
    def __iter__(self) -> Iterator[str]:
        return iter(self._classes)

    @override
    def __len__(self) -> int:
        return len(self._classes)
