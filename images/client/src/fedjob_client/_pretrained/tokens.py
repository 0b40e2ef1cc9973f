"""Turn texts, prompts and chats into tokens, and mark those that a language model learns."""

from collections.abc import Mapping, Sequence
from datetime import date
from typing import Any, Final, NamedTuple, TypeAlias

from fedjob_client.data.examples import PromptAnswer
from fedjob_client.errors import DataError

Chat: TypeAlias = Sequence[Mapping[str, Any]]
ASSISTANT: Final = "assistant"
_DATE_FILTERS: Final = "".join(f"|replace('%{code}', '{date(2025, 1, 1):%{code}}')" for code in "aAbBdHmMSyY")
_FIXED_DATE: Final = "{% macro strftime_now(text) %}{{ text" + _DATE_FILTERS + " }}{% endmacro %}"
"""Some chat templates print today's date, with which no two days would train the same model."""
_PLACEHOLDER: Final = "\ue000"
"""A character for private use, which no template adds or removes."""


class Tokens(NamedTuple):
    """The tokens of an example."""

    ids: list[int]
    is_learned: list[bool]


def tokens_of(tokenizer: Any, item: str | PromptAnswer | Chat) -> Tokens:
    """Return all tokens of an example; raise `DataError` if the base cannot take it."""
    if isinstance(item, PromptAnswer) and tokenizer.chat_template:
        return _chat_tokens(tokenizer, [*_asked(item), {"role": ASSISTANT, "content": item.answer}])
    end = [] if tokenizer.eos_token_id is None else [tokenizer.eos_token_id]
    if isinstance(item, PromptAnswer):
        prompt = prompt_ids(tokenizer, item)
        answer = tokenizer(item.answer, add_special_tokens=False, verbose=False)["input_ids"] + end
        return Tokens(prompt + answer, [False] * len(prompt) + [True] * len(answer))
    if isinstance(item, str):
        ids = prompt_ids(tokenizer, item) + end
        return Tokens(ids, [True] * len(ids))
    return _chat_tokens(tokenizer, item)


def prompt_ids(tokenizer: Any, item: str | PromptAnswer | Chat) -> list[int]:
    """Return the tokens that a model continues: a whole text, a prompt, or a chat without its last answer."""
    if isinstance(item, str) or (isinstance(item, PromptAnswer) and not tokenizer.chat_template):
        ids: list[int] = tokenizer(item if isinstance(item, str) else item.prompt, verbose=False)["input_ids"]
        return ids[:-1] if ids[-1:] == [tokenizer.eos_token_id] else ids  # some tokenizers end every text
    chat = _asked(item) if isinstance(item, PromptAnswer) else item
    text = _rendered(tokenizer, chat[:-1] if chat and chat[-1]["role"] == ASSISTANT else chat, is_open=True)
    return list(tokenizer(text, add_special_tokens=False, verbose=False)["input_ids"])


def _asked(item: PromptAnswer) -> Chat:
    return [{"role": "user", "content": item.prompt}]


def _chat_tokens(tokenizer: Any, chat: Chat) -> Tokens:
    text = _rendered(tokenizer, chat)
    if not tokenizer.is_fast:
        raise DataError("the base's tokenizer cannot locate the assistant's turns; choose a base with a tokenizer.json")
    spans = [_span(tokenizer, chat, at, text) for at, message in enumerate(chat) if message["role"] == ASSISTANT]
    found = tokenizer(text, add_special_tokens=False, return_offsets_mapping=True, verbose=False)
    is_learned = [any(start < last and first < end for start, end in spans) for first, last in found["offset_mapping"]]
    return Tokens(found["input_ids"], is_learned)


def _span(tokenizer: Any, chat: Chat, at: int, text: str) -> tuple[int, int]:
    """Return the characters of ``text`` that the assistant writes in one turn, including the mark of its end."""
    if at:
        before, after = _rendered(tokenizer, chat[:at], is_open=True), _rendered(tokenizer, chat[: at + 1])
        if after.startswith(before) and text.startswith(after):
            return len(before), len(after)
    # This template writes a turn differently when it is the last, so find the turn by replacing it.
    other = _rendered(tokenizer, [*chat[:at], {**chat[at], "content": _PLACEHOLDER}, *chat[at + 1 :]])
    start = _common_length(text, other)
    return start, len(text) - _common_length(text[start:][::-1], other[start:][::-1]) + 1


def _common_length(first: str, second: str) -> int:
    differences = (at for at, (one, other) in enumerate(zip(first, second, strict=False)) if one != other)
    return next(differences, min(len(first), len(second)))


def _rendered(tokenizer: Any, chat: Chat, *, is_open: bool = False) -> str:
    """Apply the base's template, which transformers runs in Jinja's sandbox."""
    if not tokenizer.chat_template:
        raise DataError(
            "the examples are chats, but the base has no chat template; choose a base that was tuned for "
            "instructions, or give texts, or prompts and answers"
        )
    try:
        template = tokenizer.get_chat_template()
        template = _FIXED_DATE + template if "strftime_now" in template else template
        text: str = tokenizer.apply_chat_template(
            list(chat), tokenize=False, add_generation_prompt=is_open, chat_template=template
        )
    except Exception as error:  # a template raises any error; its text is left out, since it may quote the chat
        raise DataError(
            f"the base's chat template refuses a chat ({type(error).__name__}); many templates need turns of user and "
            "assistant that alternate, and some take no system message"
        ) from error
    return text
