"""Find the columns with the content of a file of texts, and turn their values into examples.

An example of the data set ``texts`` is a plain text, a prompt with its answer, or a chat. A file's form is, for
example, ``{"prompt": "instruction", "answer": "output"}``. It comes from ``data.parameters``, or else from the usual
column names.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

from fedjob_client._datasets.examples import PromptAnswer
from fedjob_client.errors import SettingsError
from fedjob_protocol._tables.column_rule import Cell
from fedjob_workloads._tables.media.chat_messages import (
    Chat,
    NoExampleError,
    chat_of,
    messages_in,
    prompt_length,
    prompted_chat,
)
from fedjob_workloads._tables.media.data_sets import TextsParameters
from fedjob_workloads._tables.media.json_lines import JsonLines
from fedjob_workloads._tables.media.records import _Cells
from fedjob_workloads._tables.reading.objects import text_of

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
COMPANIONS: Final = (*_CONTEXTS, "tools")
"""Columns that `with_companions` adds to a form."""
ESSENTIAL: Final = frozenset(
    {*COMPANIONS, "instruction", "system", "system_prompt", "history", "functions", "documents", "image", "images"}
    | {"label", "chosen", "rejected", "choices", "options"}
)
"""Usual columns that change what a chat or an answer means."""


def named_form(settings: TextsParameters) -> dict[str, Cell]:
    """Return the columns that the parameters name, by role; raise `SettingsError` unless they are of one form."""
    roles = ("text", "prompt", "answer", "messages")
    named = {role: name for role in roles if (name := getattr(settings, role)) is not None}
    if set(named) not in (set(), {"text"}, {"prompt", "answer"}, {"messages"}):
        listed = " and ".join(named)
        raise SettingsError(f"data.parameters: has {listed}; name either text, or prompt and answer, or messages")
    if settings.label is not None and named and "text" not in named:
        raise SettingsError(f"data.parameters: a label goes with text, not with {' and '.join(named)}; remove one")
    return named


def usual_form(keys: Collection[str], *, has_label: bool, needs_answer: bool) -> dict[str, str] | None:
    """Return the columns by role, if a file has the usual names for them."""
    forms = [form for form in _USUAL if "text" in form or not has_label]  # only plain texts can have a label
    if not needs_answer:
        forms += [{"prompt": form["prompt"]} for form in forms if "prompt" in form]
    form = next((form for form in forms if all(name in keys for name in form.values())), None)
    return None if form is None else with_companions(form, keys)


def with_companions(form: Mapping[str, str], keys: Collection[str]) -> dict[str, str]:
    """Return a form with the context of its instruction or question, or with the tools of its chat."""
    free = set(keys) - set(form.values())
    context = next((name for name in _CONTEXTS if name in free), None)
    if context and form.get("prompt") in ("instruction", "question"):
        return {**form, "context": context}
    if "messages" in form and "tools" in free:
        return {**form, "tools": "tools"}
    return dict(form)


@dataclass(frozen=True, slots=True)
class Examples:
    """A function from a row to its example; it raises `NoExampleError`."""

    cells: _Cells | JsonLines
    form: Mapping[str, str]
    unused_keys: set[str] = field(default_factory=set)
    """The fields that were left out of the chat messages read so far."""

    def __call__(self, row: int) -> Example:
        return self._example(self.cells(row))

    def __iter__(self) -> Iterator[Example]:
        return map(self._example, self.cells)

    def _example(self, cells: Mapping[str, object]) -> Example:
        tools = cells[self.form["tools"]] if "tools" in self.form else None
        if "messages" in self.form:
            return chat_of(cells[self.form["messages"]], tools, self.unused_keys)
        if (lists := self.message_lists(cells)) or "tools" in self.form:
            return self._prompted_chat(cells, lists, tools)
        texts = {role: _text(cells[key], key) for role, key in self.form.items()}
        if "text" in texts:
            return texts["text"]
        context = f"\n\n{texts['context']}" if texts.get("context", "").strip() else ""
        return PromptAnswer(texts["prompt"] + context, texts.get("answer", ""))

    def message_lists(self, cells: Mapping[str, object]) -> dict[str, list[Any]]:
        """Return the prompt and the answer of a row by role, as far as they are lists of messages."""
        values = {role: cells[self.form[role]] for role in ("prompt", "answer") if role in self.form}
        lists = {role: found for role, value in values.items() if (found := messages_in(value)) is not None}
        if isinstance(self.cells, JsonLines):
            return {role: found for role, found in lists.items() if isinstance(values[role], list)}
        # A table has its lists as JSON. Beside an ordinary text, such JSON may be the very text to read or to write.
        has_text = any(value for role, value in values.items() if role not in lists)
        return lists if lists.get("prompt") and not has_text else {}

    def _prompted_chat(self, cells: Mapping[str, object], lists: Mapping[str, list[Any]], tools: object) -> Chat:
        texts = {role: _text(cells[key], key) for role, key in self.form.items() if role not in (*lists, "tools")}
        if texts.get("context", "").strip():
            raise NoExampleError(f"has messages beside column {self.form['context']!r}; work that into the messages")
        values: dict[str, object] = {**texts, **lists}
        return prompted_chat(values["prompt"], values.get("answer"), tools, self.unused_keys)


def _text(value: object, key: str) -> str:
    if isinstance(value, list | dict):
        raise NoExampleError(f"has several values in column {key!r}; expected a text, or name the column as messages")
    is_nan = value != value  # noqa: PLR0124 - pandas writes NaN for a missing value
    return "" if is_nan else text_of(value)


def parts_of(example: Example) -> list[str]:
    """Return all texts of an example."""
    if isinstance(example, list):
        tools = [message[key] for message in example for key in ("tools", "tool_calls") if key in message]
        return [message["content"] for message in example] + [json.dumps(tool, ensure_ascii=False) for tool in tools]
    return [example] if isinstance(example, str) else [*example]


def teaches(example: Example) -> bool:
    """Return whether an example has something to learn."""
    if isinstance(example, list):
        answers = (message for message in example[prompt_length(example) :] if message["role"] == "assistant")
        return any(answer["content"].strip() or "tool_calls" in answer for answer in answers)
    target = example if isinstance(example, str) else example.answer
    return bool(target.strip())
