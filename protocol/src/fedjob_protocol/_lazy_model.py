"""The base of all messages: a pydantic model that costs little until it is used.

To *build* a model is to compile its validator and serializer. A program imports hundreds of models and uses few, so
ours are built on first use, which saves `fedjob describe` 0.2 s. The descriptions of their fields are read only for a
JSON schema. A user's subclass is built and described when it is defined, so that its mistakes show there.

A process that forks programs calls `build_models` first, so that its children share the result.
"""

import inspect
import os
import re
import threading
from typing import TYPE_CHECKING, Any, Final

from pydantic import VERSION, BaseModel, ConfigDict, GetJsonSchemaHandler
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema
from typing_extensions import override

from fedjob_protocol._field_descriptions import field_descriptions
from fedjob_protocol._packages import is_our_module

_PYDANTIC_VERSION: Final = tuple(int(number) for number in re.findall(r"\d+", VERSION)[:3])
DEFERS_BUILDS: Final = _PYDANTIC_VERSION >= (2, 14, 3)
"""False with older versions, which build at import. In 2.13, builds are not thread-safe, and an instance of an unbuilt
model, as from a pickle, cannot be serialized inside another value."""

_BUILD_LOCK: Final = threading.RLock()
"""Makes one build, with those of its nested models, exclude other threads and forks."""

if hasattr(os, "register_at_fork"):  # a child must not inherit a build that no thread will finish
    os.register_at_fork(
        before=_BUILD_LOCK.acquire, after_in_parent=_BUILD_LOCK.release, after_in_child=_BUILD_LOCK.release
    )


class LazyModel(BaseModel):
    """A model that is built on first use, and whose fields are described by their docstrings."""

    model_config = ConfigDict(defer_build=DEFERS_BUILDS)

    @classmethod
    @override
    def __pydantic_init_subclass__(cls, **options: Any) -> None:
        super().__pydantic_init_subclass__(**options)
        if not is_our_module(cls.__module__):
            for name, description in field_descriptions(cls).items():
                cls.model_fields[name].description = description
            cls.model_rebuild(raise_errors=False)  # it may name a class that is defined later
        elif not cls.__pydantic_complete__:
            cls.__signature__ = _SignatureOnDemand()  # type: ignore[assignment]

    @classmethod
    @override
    def __get_pydantic_json_schema__(cls, core_schema: CoreSchema, handler: GetJsonSchemaHandler, /) -> JsonSchemaValue:
        schema = handler(core_schema)
        properties = handler.resolve_ref_schema(schema).get("properties", {})
        for name, description in field_descriptions(cls).items():
            spellings = {name, cls.model_fields[name].alias}
            for key in spellings & properties.keys():
                properties[key] = {**properties[key], "description": description}
        return schema

    if not TYPE_CHECKING:  # type checkers keep pydantic's signatures

        @classmethod
        def model_rebuild(cls, *, force: bool = False, _parent_namespace_depth: int = 2, **options: Any) -> bool | None:
            """Build the model, but not while another thread forks."""
            if cls.__pydantic_complete__ and not force:
                return None
            depth = _parent_namespace_depth + 1 if _parent_namespace_depth else 0  # skips this frame
            with _BUILD_LOCK:
                return super().model_rebuild(force=force, _parent_namespace_depth=depth, **options)


class _SignatureOnDemand:
    """Builds a model when `inspect.signature` asks, which would otherwise show the fields of a base class."""

    def __get__(self, instance: object, model: type[LazyModel]) -> inspect.Signature:
        if instance is not None:
            raise AttributeError("__signature__")
        has_failed = model.model_rebuild(raise_errors=False) is False  # None means that it was built already
        if has_failed:
            raise AttributeError("__signature__")
        return model.__signature__  # the build has replaced this descriptor


def build_models(base: type[LazyModel] = LazyModel) -> None:
    """Build every model that has been imported."""
    for model in base.__subclasses__():
        model.model_rebuild(raise_errors=False)
        build_models(model)
