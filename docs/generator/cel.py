"""Building blocks for the validation rules that the API server evaluates.

A rule is a CEL expression on an object of the schema (``self``, and ``oldSelf`` for its value before a change).
"""

from dataclasses import dataclass
from typing import Any, Final

INVALID: Final = "FieldValueInvalid"
REQUIRED: Final = "FieldValueRequired"
FORBIDDEN: Final = "FieldValueForbidden"


@dataclass(frozen=True, slots=True, kw_only=True)
class Validation:
    """One entry of ``x-kubernetes-validations``."""

    rule: str
    """CEL expression that is true for valid objects."""
    message: str
    """Error message, shown after the field's path."""
    message_expression: str = ""
    """CEL expression for a more exact message, evaluated only if the rule fails."""
    field: str = ""
    """The field that the error names, relative to the object of the rule: ``.roundPolicy.minReports``."""
    reason: str = INVALID
    """Kind of the error: one of the constants above."""
    exempt: str | None = None
    """A condition on ``oldSelf`` for the stored jobs that stay writable, because an earlier release accepted them."""

    def entry(self) -> dict[str, Any]:
        """Return the entry in CRD format."""
        place = {"fieldPath": self.field} if self.field else {}
        wording = {"messageExpression": self.message_expression} if self.message_expression else {}
        rule: dict[str, Any] = {"rule": self.rule}
        if self.exempt:
            rule = {"rule": f"{self.exempt} || {self.rule}", "optionalOldSelf": True}
        return {**rule, "message": self.message, **wording, "reason": self.reason, **place}


def let(name: str, value: str, body: str) -> str:
    """Bind a value to a name. CEL has no variables, so this iterates over a one-element list."""
    return f"[{value}].all({name}, {body})"


def exactly_one(names: tuple[str, ...]) -> str:
    """Return an expression that is true if exactly one of the optional fields is set."""
    return f"[{', '.join(f'has(self.{name})' for name in names)}].exists_one(given, given)"
