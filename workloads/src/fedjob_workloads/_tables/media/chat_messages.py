"""Read the messages of a chat, with its tools and their calls, in the form that transformers takes.

The data set ``texts`` calls `chat_of` for each row of a column of messages. It accepts the formats of OpenAI and
ShareGPT: ``{"from": "human", "value": "Hi"}`` becomes ``{"role": "user", "content": "Hi"}``.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, TypeAlias

from fedjob_client.errors import DataError
from fedjob_workloads._tables.reading.objects import text_of

Chat: TypeAlias = list[dict[str, Any]]
"""The first message also has the chat's ``tools``, if there are any."""
_ROLES: Final = {
    **{role: role for role in ("system", "developer", "user", "tool", "function", "ipython", "observation")},
    **dict.fromkeys(("assistant", "gpt", "model", "bot", "ai"), "assistant"),
    "human": "user",
}
"""Only ``assistant`` is learned, so any other name for it would lose the answers."""
_ALIASES: Final = {"from": "role", "value": "content"}
_EMPTY: Final[tuple[object, ...]] = (None, "", [], {})


class NoExampleError(DataError):
    """A value does not have the form of its column. The message follows "line 3", for example, and quotes no cell."""

    def __init__(self, message: str, detail: str = "") -> None:
        super().__init__(message)
        self.detail = detail
        """The end of the message, which may quote a cell and so stays at the site."""


class PromptedChat(list[dict[str, Any]]):
    """A chat whose first ``prompt_length`` messages are a prompt. Answers among these are not learned."""

    prompt_length = 0


def prompted_chat(prompt: object, answer: object, tools: object, unused_keys: set[str]) -> PromptedChat:
    """Join TRL's ``prompt`` and ``completion``, each a list of messages or a text; otherwise like `chat_of`."""
    first = prompt if isinstance(prompt, list) else [{"role": "user", "content": prompt}]
    rest = answer if isinstance(answer, list) else [{"role": "assistant", "content": answer}]
    messages = [*first, *rest] if answer else first
    chat = PromptedChat(chat_of(messages, tools, unused_keys))
    chat.prompt_length = len(first)
    return chat


def prompt_length(chat: object) -> int:
    """Return the number of messages at the start of a chat from which nothing is learned."""
    return chat.prompt_length if isinstance(chat, PromptedChat) else 0


def messages_in(value: object) -> list[Any] | None:
    """Return the messages in a list or its JSON; ``None`` if the value is something else."""
    if isinstance(value, str) and value.startswith("["):
        with suppress(NoExampleError):
            value = _parsed(value, "messages")
    if not isinstance(value, list):
        return None
    are_messages = all(isinstance(entry, dict) and ("role" in entry or "from" in entry) for entry in value)
    return value if are_messages else None


def chat_of(messages: object, tools: object, unused_keys: set[str]) -> Chat:
    """Return the chat in a list or its JSON, and add the keys that are not read to ``unused_keys``.

    Raises:
        NoExampleError: The values are no chat.
    """
    messages = _parsed(messages, "messages")
    if not isinstance(messages, list | None):
        raise NoExampleError("has no list of messages; expected objects with role and content in square brackets")
    chat: Chat = []
    for entry in messages or ():
        fields = entry if isinstance(entry, dict) else {}
        message = _message(fields)
        is_first = not chat
        if is_first and (functions := _functions(fields.get("tools") or tools, "tools")):
            message["tools"] = functions
        filled = (key for key, value in fields.items() if value not in _EMPTY)
        unused_keys.update(key for key in filled if _ALIASES.get(key, key) not in message)
        chat.append(message)
    return chat


def _message(fields: Mapping[str, Any]) -> dict[str, Any]:
    role = fields.get("role", fields.get("from"))
    content = fields.get("content", fields.get("value"))
    calls = _functions(fields.get("tool_calls"), "tool_calls")
    if calls and content is None:
        content = ""
    if isinstance(content, list) and all(map(_is_text_part, content)):
        content = "".join(part["text"] for part in content)
    if not (isinstance(role, str) and role.strip() and isinstance(content, str)):
        raise NoExampleError("has a message without a role, or whose content is no text; correct or remove it")
    role = text_of(role).strip().lower()
    if role not in _ROLES:
        problem = "has a message with an unknown role; call it system, user, assistant or tool"
        raise NoExampleError(problem, f" (it is {role[:40]!r})")
    message: dict[str, Any] = {"role": _ROLES[role], "content": text_of(content)}
    if calls:
        message["tool_calls"] = [_with_parsed_arguments(call) for call in calls]
    if role == "tool":
        message |= {key: text_of(fields[key]) for key in ("tool_call_id", "name") if fields.get(key) is not None}
    return message


def _is_text_part(part: object) -> bool:
    return isinstance(part, dict) and isinstance(part.get("text"), str)


def _functions(value: object, key: str) -> list[dict[str, Any]]:
    """Return tools or their calls, each with ``type`` and ``function``. Some files have only the function."""
    entries = _parsed(value, key)
    if entries in _EMPTY or isinstance(entries, float):  # pandas writes NaN for a missing value
        return []
    if not isinstance(entries, list):
        entries = [entries]
    functions = []
    for entry in entries:
        wrapped = entry if isinstance(entry, dict) and "function" in entry else {"function": entry}
        if not (isinstance(wrapped["function"], dict) and isinstance(wrapped["function"].get("name"), str)):
            raise NoExampleError(f"has {key} without the name of a function; correct or remove them")
        functions.append({"type": "function", **wrapped})
    return functions


def _with_parsed_arguments(call: Mapping[str, Any]) -> dict[str, Any]:
    """Return a call whose arguments are an object. OpenAI's format has a string, which templates would quote."""
    arguments = _parsed(call["function"].get("arguments"), "arguments of tool_calls") or {}
    return {**call, "function": {**call["function"], "arguments": arguments}}


def _parsed(value: object, what: str) -> Any:
    if not isinstance(value, str):
        return value
    try:
        return json.loads(value.strip() or "null", strict=False)
    except (ValueError, RecursionError):
        raise NoExampleError(f"has {what} that are not valid JSON; write them with json.dumps") from None
