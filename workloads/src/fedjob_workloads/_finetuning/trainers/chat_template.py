"""Apply the chat template of a pretrained language model, and find out how it frames an answer.

A template is a Jinja program that turns messages into one text, such as ``<user>Hi<end><assistant>Hello<end>``.
Fine-tuning learns only the assistant's answers, but a template does not declare where they are. So `turn_format`
renders sample chats, and reads the frame off them. Here the *header* is ``<end><assistant>``, the *ending* is
``<end>``, and the stop is the token of ``<end>``. The trainer needs these whenever it turns a chat into tokens.
*Markup* means the special tokens, such as ``<user>``.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from functools import lru_cache
from typing import Any, Final, TypeAlias

from fedjob_client.errors import DataError

Message: TypeAlias = Mapping[str, Any]
Chat: TypeAlias = Sequence[Message]
USER: Final = "user"
ASSISTANT: Final = "assistant"
SAMPLE_QUESTION: Final = {"role": USER, "content": "samplequestion"}
_SAMPLE_ANSWER: Final = {"role": ASSISTANT, "content": "sampleanswer"}
_NEXT_QUESTION: Final = {"role": USER, "content": "nextquestion"}
_NEXT_ANSWER: Final = {"role": ASSISTANT, "content": "nextanswer"}
_DATE_FILTERS: Final = "".join(f"|replace('%{code}', '{date(2025, 1, 1):%{code}}')" for code in "aAbBdHmMSyY")
"""Jinja's filters that replace the codes of strftime, such as ``|replace('%Y', '2025')``."""
_FIXED_DATE: Final = "{% macro strftime_now(text) %}{{ text" + _DATE_FILTERS + " }}{% endmacro %}"
"""Overrides the function with which some templates print today's date. Otherwise each day would give another model."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TurnFormat:
    """The texts that a template writes around an answer."""

    header: str
    """The text between a question and the learned part of an answer that is not the last."""
    ending: str
    """The text after an answer that is not the last."""
    last_ending: str
    """The text after the last answer."""
    stop: int
    """The token that ends the last answer. Not every template writes it."""


def rendered(tokenizer: Any, chat: Chat, *, is_open: bool = False) -> str:
    """Apply the base's template in the sandbox of transformers; with ``is_open``, also open the assistant's turn."""
    template = _template(tokenizer)
    # The first message carries the chat's tools, which transformers takes as a separate argument.
    messages = [{key: value for key, value in message.items() if key != "tools"} for message in chat]
    try:
        text: str = tokenizer.apply_chat_template(
            messages, tools=chat[0].get("tools"), tokenize=False, add_generation_prompt=is_open, chat_template=template
        )
    except Exception as error:  # a template raises any error; its text is left out, since it may quote the chat
        raise DataError(
            f"the base's chat template refuses a chat ({type(error).__name__}); many templates need turns of user and "
            "assistant that alternate, and some take no system message or no tool calls"
        ) from error
    return text


def encoded(tokenizer: Any, text: str) -> tuple[list[int], list[tuple[int, int]]]:
    """Return the tokens of a rendered text, and the range of characters of each."""
    if not tokenizer.is_fast:
        raise DataError("the base's tokenizer cannot locate the assistant's turns; choose a base with a tokenizer.json")
    encoding = tokenizer(text, add_special_tokens=False, return_offsets_mapping=True, verbose=False)
    return encoding["input_ids"], encoding["offset_mapping"]


def turn_format(tokenizer: Any, stops: frozenset[int]) -> TurnFormat:
    """Return the format of a template, given the tokens at which its base stops.

    Raises:
        DataError: The template does not write a plain chat, or no token can end an answer.
    """
    return _sampled_format(tokenizer, stops, _cache_key=_template(tokenizer))


def _template(tokenizer: Any) -> str:
    """Return the source of the base's default template, with a fixed date."""
    if not tokenizer.chat_template:
        raise DataError(
            "the examples are chats, but the base has no chat template; choose a base that was tuned for "
            "instructions, or give texts, or prompts and answers"
        )
    try:
        template: str = tokenizer.get_chat_template()
    except ValueError:
        raise DataError("the base has several chat templates, and none is the default; choose another base") from None
    return _FIXED_DATE + template if "strftime_now" in template else template


@lru_cache(maxsize=1)
def _sampled_format(tokenizer: Any, stops: frozenset[int], _cache_key: str) -> TurnFormat:
    """Compare the texts of three sample chats: a question, one answered question, and two of them."""
    question = SAMPLE_QUESTION["content"]
    answer = _SAMPLE_ANSWER["content"]
    prompt = rendered(tokenizer, [SAMPLE_QUESTION], is_open=True)
    one_exchange = rendered(tokenizer, [SAMPLE_QUESTION, _SAMPLE_ANSWER])
    if question not in prompt or answer not in one_exchange:
        raise DataError("the base's chat template does not write the text of a message; choose a base for texts")
    try:
        two_exchanges = rendered(tokenizer, [SAMPLE_QUESTION, _SAMPLE_ANSWER, _NEXT_QUESTION, _NEXT_ANSWER])
    except DataError:  # it can still take prompts and answers
        two_exchanges = one_exchange

    last_ending = text_after(one_exchange, answer)
    separator = _between(two_exchanges, answer, _NEXT_QUESTION["content"])
    markup = {token_id for token_id, token in tokenizer.added_tokens_decoder.items() if token.content.strip()}
    markup = (markup - {tokenizer.unk_token_id}) | stops
    stop = _stop(tokenizer, last_ending, separator, stops, markup)

    header = _between(two_exchanges, question, answer)
    ending = _through_first(tokenizer, separator, markup)
    writes_turns_alike = one_exchange.startswith(prompt) and two_exchanges.startswith(one_exchange)
    if writes_turns_alike:  # so the frame of the last answer holds for earlier ones too
        header = text_after(prompt, question)
        last_ending_ids, _ = encoded(tokenizer, last_ending)
        if stop in last_ending_ids:
            ending = last_ending
    return TurnFormat(header=header, ending=ending, last_ending=last_ending, stop=stop)


def _stop(tokenizer: Any, last_ending: str, separator: str, stops: Collection[int], markup: Collection[int]) -> int:
    """Choose the token that ends an answer. ``separator`` is the text between an answer and the next question."""
    ending_ids, _ = encoded(tokenizer, last_ending)
    separator_ids, _ = encoded(tokenizer, separator)
    candidates = [
        *(token for token in ending_ids if token in stops),
        *(token for token in ending_ids if token in markup),  # Qwen's base models stop only at the end of a text
        *(token for token in separator_ids if token in stops),  # GLM stops where the user's turn opens
        *sorted(stops),
    ]
    if not candidates:
        raise DataError("neither the base nor its chat template has a token that ends an answer; choose another base")
    return candidates[0]


def text_after(text: str, part: str) -> str:
    """Return what follows the first occurrence of a part; an empty text if it does not occur."""
    _, _, rest = text.partition(part)
    return rest


def _between(text: str, first: str, second: str) -> str:
    between, _, _ = text_after(text, first).partition(second)
    return between


def _through_first(tokenizer: Any, text: str, wanted: Collection[int]) -> str:
    """Return a text up to the end of its first wanted token, or all of it."""
    ids, ranges = encoded(tokenizer, text)
    for token, (_, end) in zip(ids, ranges, strict=True):
        if token in wanted:
            return text[:end]
    return text
