"""Find the columns with the content of a file of texts, and turn their values into examples."""

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Protocol, TypeAlias

from fedjob_client.data.examples import PromptAnswer
from fedjob_client.data.reading.objects import text_of
from fedjob_client.data.reading.options import Cell
from fedjob_client.data.texts import TextsParameters
from fedjob_client.errors import DataError, SettingsError

Chat: TypeAlias = list[dict[str, str]]
Example: TypeAlias = str | PromptAnswer | Chat

_PAIRS: Final = (
    ("prompt", "answer"),
    ("prompt", "completion"),
    ("prompt", "response"),
    ("question", "answer"),
    ("instruction", "output"),
    ("instruction", "response"),
    ("input", "output"),
)
_USUAL: Final[tuple[Mapping[str, str], ...]] = (
    *({"messages": name} for name in ("messages", "conversations", "conversation")),
    *({"prompt": prompt, "answer": answer} for prompt, answer in _PAIRS),
    *({"text": name} for name in ("text", "sentence", "content")),
)
_CONTEXTS: Final = ("input", "context")
"""Beside an instruction or a question, the answer depends on these."""
USUAL_NAMES: Final = (*dict.fromkeys(name for form in _USUAL for name in form.values()), *_CONTEXTS)
_ROLES: Final = {"human": "user", "gpt": "assistant"}
"""As ShareGPT names them."""


class NoExampleError(DataError):
    """A value does not have the form of its column. The message goes on from a line's number, and quotes nothing."""


def named_form(settings: TextsParameters) -> dict[str, Cell]:
    """Return the columns that the parameters name, by role; raise `SettingsError` unless they are of one form."""
    roles = ("text", "prompt", "answer", "messages")
    named = {role: name for role in roles if (name := getattr(settings, role)) is not None}
    if set(named) not in (set(), {"text"}, {"prompt", "answer"}, {"messages"}):
        found = " and ".join(named)
        raise SettingsError(f"data.parameters: has {found}; name either text, or prompt and answer, or messages")
    if settings.label is not None and named and "text" not in named:
        raise SettingsError(f"data.parameters: a label goes with text, not with {' and '.join(named)}; remove one")
    return named


def usual_form(keys: Collection[str], *, has_label: bool, needs_answer: bool) -> dict[str, str] | None:
    """Return the columns by role, if a file has the usual names for them."""
    forms = [form for form in _USUAL if "text" in form or not has_label]
    if not needs_answer:
        forms += [{"prompt": form["prompt"]} for form in forms if "prompt" in form]
    form = next((dict(form) for form in forms if all(name in keys for name in form.values())), None)
    if form and form.get("prompt") in ("instruction", "question"):
        form |= next(({"context": name} for name in _CONTEXTS if name in keys), {})
    return form


class _Rows(Protocol):
    def __call__(self, row: int) -> Mapping[str, object]: ...
    def __iter__(self) -> Iterator[Mapping[str, object]]: ...


@dataclass(frozen=True, slots=True)
class Examples:
    """A function from a row to its example; it raises `NoExampleError`."""

    cells: _Rows
    form: Mapping[str, str]

    def __call__(self, row: int) -> Example:
        return self._example(self.cells(row))

    def __iter__(self) -> Iterator[Example]:
        return map(self._example, self.cells)

    def _example(self, cells: Mapping[str, object]) -> Example:
        if "messages" in self.form:
            return chat_of(cells[self.form["messages"]])
        texts = {role: _text(cells[key], key) for role, key in self.form.items()}
        if "text" in texts:
            return texts["text"]
        context = f"\n\n{texts['context']}" if texts.get("context", "").strip() else ""
        return PromptAnswer(texts["prompt"] + context, texts.get("answer", ""))


def _text(value: object, key: str) -> str:
    if isinstance(value, list | dict):
        raise NoExampleError(f"has several values in column {key!r}; expected a text, or name the column as messages")
    return "" if value != value else text_of(value)  # noqa: PLR0124 - pandas writes NaN for a gap


def chat_of(value: object) -> Chat:
    """Return the messages of a list, or of its JSON; raise `NoExampleError`."""
    if isinstance(value, str):
        try:
            value = json.loads(value.strip() or "[]", strict=False)
        except (ValueError, RecursionError):
            raise NoExampleError("has messages that are not valid JSON; write them with json.dumps") from None
    if not isinstance(value, list | None):
        raise NoExampleError("has no list of messages; expected objects with role and content in square brackets")
    return [_message(each) for each in value or ()]


def _message(value: object) -> dict[str, str]:
    given = value if isinstance(value, dict) else {}
    role, content = given.get("role", given.get("from")), given.get("content", given.get("value"))
    if isinstance(content, list) and all(isinstance(at, dict) and isinstance(at.get("text"), str) for at in content):
        content = "".join(part["text"] for part in content)
    if not (isinstance(role, str) and role.strip() and isinstance(content, str)):
        raise NoExampleError("has a message without a role, or whose content is no text; correct or remove it")
    role = text_of(role).strip().lower()
    return {"role": _ROLES.get(role, role), "content": text_of(content)}


def parts_of(example: Example) -> list[str]:
    """Return all texts of an example."""
    if isinstance(example, list):
        return [message["content"] for message in example]
    return [example] if isinstance(example, str) else [*example]


def teaches(example: Example) -> bool:
    """Return whether an example has something to learn."""
    if isinstance(example, list):
        return any(message["role"] == "assistant" and message["content"].strip() for message in example)
    return bool((example if isinstance(example, str) else example.answer).strip())
