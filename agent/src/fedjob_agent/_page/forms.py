"""The input and the outcome of a form on the steward's page."""

from dataclasses import dataclass, field


class Fields(dict[str, str]):
    """The fields of a form or a query. An absent one is empty, like a box that is not ticked."""

    def __missing__(self, name: str) -> str:
        return ""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The lines that the form's command would have printed."""

    lines: list[str]
    is_error: bool = False
    form: Fields = field(default_factory=Fields)
    """After an error: what the person had entered, to fill the form again."""
