"""Base classes and scalar types of messages.

Every request, answer and stored record is a frozen pydantic model, with names in camelCase in JSON. The docstring below
a field is its description in the CRD and in the OpenAPI documents.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Final, TypeAlias

from pydantic import (
    AfterValidator,
    ConfigDict,
    Field,
    GetCoreSchemaHandler,
    GetPydanticSchema,
    JsonValue,
    Strict,
    WithJsonSchema,
)
from pydantic.alias_generators import to_camel
from pydantic_core import CoreSchema, core_schema

from fedjob_protocol._lazy_model import LazyModel

LINES: Final = "\n\t"
"""The control characters that a text of several lines keeps."""


def printable(text: str, keep: str = "") -> str:
    """Replace characters that cannot be printed by spaces, except for those to keep: terminals execute some."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() or char in keep else " " for char in text)


def printable_lines(text: str) -> str:
    """Replace characters that cannot be printed by spaces, except for line breaks and tabs."""
    return printable(text, keep=LINES)


Line: TypeAlias = Annotated[str, AfterValidator(printable)]
Lines: TypeAlias = Annotated[str, AfterValidator(printable_lines)]


class Message(LazyModel):
    """A request. Unknown fields are refused, so that a typing error is not ignored."""

    model_config = ConfigDict(
        alias_generator=to_camel,
        populate_by_name=True,
        frozen=True,
        extra="forbid",
        allow_inf_nan=False,
    )


class Answer(Message):
    """An answer or a stored record. Unknown fields are ignored, so that an older program can read a newer one's.

    Records in files, annotations and the status need that too: an older command line may read them, and so may an
    older program after a rollback. The same holds for requests between programs that are upgraded separately.
    """

    model_config = ConfigDict(extra="ignore")


def is_absent(value: object) -> bool:
    """Return whether a field is unset. ``exclude_if`` then omits it, which keeps it out of stored digests."""
    return value is None or value is False


def integral(value: object) -> object:
    """Convert a float without a fraction to an integer; return other values unchanged."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


@dataclass(frozen=True, slots=True)
class Whole:
    """Annotation of an integer from `least` to `most`; ``10.0`` is one, ``"10"`` and ``true`` are not."""

    least: int
    most: int

    def __get_pydantic_core_schema__(self, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        """Build the validator. The bounds are on the integer itself so that they are in the JSON schema."""
        integer = core_schema.int_schema(strict=True, ge=self.least, le=self.most)
        return core_schema.no_info_before_validator_function(integral, integer)


MAX_SAFE_INTEGER: Final = 9_007_199_254_740_991
"""Largest integer that every JSON reader keeps exact: 2^53 - 1."""
MAX_MESSAGE: Final = 1024
"""Longest message between programs, in characters."""
MAX_METRICS: Final = 64
MAX_METRIC_NAME: Final = 64
WORD_PATTERN: Final = r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"
"""The name of a model, a data set or the like."""

Number = Annotated[float, Strict(), Field(allow_inf_nan=False)]
"""A finite number; integers are numbers, strings and booleans are not."""
Amount = Annotated[int, Whole(1, MAX_SAFE_INTEGER)]
"""A number of bytes, or of examples."""
Identifier = Annotated[str, Strict(), Field(min_length=1, max_length=63, pattern=WORD_PATTERN)]
"""The name of a model, an optimizer, a data set or the like."""
TensorPattern = Annotated[str, Strict(), Field(min_length=1, max_length=253)]
"""A pattern of tensor names: ``*`` is any text, ``?`` one character, ``[…]`` one of some."""
DNS_1123_SUBDOMAIN = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
"""The name of most Kubernetes objects."""
Path = Annotated[str, Strict(), Field(min_length=1, max_length=4096)]
Json = Annotated[Any, GetPydanticSchema(lambda _, handler: handler(JsonValue))]
"""Any JSON value; for type checkers anything, so that trainers can use it as it is."""
FreeForm = Annotated[
    Mapping[str, Json],
    WithJsonSchema({"type": "object", "x-kubernetes-preserve-unknown-fields": True}),
]
"""Any JSON object; the API server does not prune it."""
RoundNumber = Annotated[int, Field(ge=0, le=1_000_000_000)]
ClientIndex = Annotated[int, Field(ge=0, le=1_000_000)]
Sha256Digest = Annotated[str, Field(pattern=r"^sha256:[0-9a-f]{64}$")]
Xxh3Digest = Annotated[str, Field(pattern=r"^xxh3-128:[0-9a-f]{32}$")]
ShortText = Annotated[Line, Field(max_length=MAX_MESSAGE)]
Name = Annotated[Line, Field(min_length=1, max_length=253)]
Url = Annotated[str, Field(max_length=2048, pattern=r"^https?://")]
Metrics = Annotated[dict[Annotated[Line, Field(max_length=MAX_METRIC_NAME)], float], Field(max_length=MAX_METRICS)]
