"""Turn texts, prompts and chats into tokens, and mark those that a language model learns.

The trainer calls `tokens_of` for each example of a batch, and `prompt_ids` for each prediction. Both must write a
prompt alike, or the model would be asked in a form that it has not learned. A plain text is learned whole; of prompts
and chats, only the answers are. Each answer ends with a stop. The base's tokenizer may have a template for chats.
"""

from contextlib import suppress
from itertools import islice
from typing import Any, NamedTuple

from fedjob_client._datasets.examples import PromptAnswer
from fedjob_client.errors import DataError
from fedjob_workloads._finetuning.trainers.chat_template import ASSISTANT, USER, Chat, encoded, rendered, turn_format
from fedjob_workloads._finetuning.trainers.chat_turns import check_written, earlier_answers, last_answer
from fedjob_workloads._tables.media.chat_messages import prompt_length


class Tokens(NamedTuple):
    """The tokens of an example."""

    ids: list[int]
    is_learned: list[bool]
    """For each token, whether it counts in the loss."""


def tokens_of(tokenizer: Any, item: str | PromptAnswer | Chat, base_stops: frozenset[int] = frozenset()) -> Tokens:
    """Return all tokens of an example; raise `DataError` if the base cannot take it.

    They begin with `prompt_ids`, and the answer ends with one of `stop_ids`. ``base_stops`` are the tokens at which
    the base's own settings end a generation.
    """
    if isinstance(item, PromptAnswer) and tokenizer.chat_template:
        chat: Chat = [*_question_as_chat(item), {"role": ASSISTANT, "content": item.answer}]
        return _chat_tokens(tokenizer, chat, base_stops)
    end = [] if tokenizer.eos_token_id is None else [tokenizer.eos_token_id]
    if isinstance(item, PromptAnswer):
        prompt = prompt_ids(tokenizer, item)
        answer = tokenizer(item.answer, add_special_tokens=False, verbose=False)["input_ids"] + end
        return Tokens(prompt + answer, [False] * len(prompt) + [True] * len(answer))
    if isinstance(item, str):
        ids = prompt_ids(tokenizer, item) + end
        return Tokens(ids, [True] * len(ids))
    return _chat_tokens(tokenizer, item, base_stops)


def prompt_ids(tokenizer: Any, item: str | PromptAnswer | Chat) -> list[int]:
    """Return the tokens that a model continues: a whole text, a prompt, or a chat without its last answer."""
    if isinstance(item, str):
        return _unfinished_text_ids(tokenizer, item)
    if isinstance(item, PromptAnswer) and not tokenizer.chat_template:
        return _unfinished_text_ids(tokenizer, item.prompt)
    chat = _question_as_chat(item) if isinstance(item, PromptAnswer) else item
    if chat and chat[-1]["role"] == ASSISTANT:
        chat = chat[:-1]
    text = rendered(tokenizer, chat, is_open=True)  # ends where the assistant's answer begins
    return list(tokenizer(text, add_special_tokens=False, verbose=False)["input_ids"])


def stop_ids(tokenizer: Any, base_stops: frozenset[int]) -> list[int]:
    """Return the tokens that end a prediction: the base's, the end of a text, and the end of a turn."""
    stops = _with_end_of_text(tokenizer, base_stops)
    with suppress(DataError):  # plain texts need no template, and chats are refused where they are read
        stops |= {turn_format(tokenizer, stops).stop}
    return sorted(stops)


def _unfinished_text_ids(tokenizer: Any, text: str) -> list[int]:
    ids: list[int] = tokenizer(text, verbose=False)["input_ids"]
    if ids and ids[-1] == tokenizer.eos_token_id:  # some tokenizers end every text
        return ids[:-1]
    return ids


def _with_end_of_text(tokenizer: Any, stops: frozenset[int]) -> frozenset[int]:
    return stops if tokenizer.eos_token_id is None else stops | {tokenizer.eos_token_id}


def _question_as_chat(item: PromptAnswer) -> Chat:
    return [{"role": USER, "content": item.prompt}]


def _chat_tokens(tokenizer: Any, chat: Chat, base_stops: frozenset[int]) -> Tokens:
    """Return the tokens of a chat up to its last answer. One that opens the chat and is its only one is not learned."""
    last_answer_turn = max((turn for turn, message in enumerate(chat) if message["role"] == ASSISTANT), default=0)
    if last_answer_turn == 0:
        ids, _ = encoded(tokenizer, rendered(tokenizer, chat))
        return Tokens(ids, [False] * len(ids))
    given = sum(message["role"] == ASSISTANT for message in chat[: prompt_length(chat)])
    return _answered_tokens(tokenizer, chat[: last_answer_turn + 1], base_stops, given)


def _answered_tokens(tokenizer: Any, chat: Chat, base_stops: frozenset[int], given: int) -> Tokens:
    """Return the tokens of a chat that ends with an answer. Its first ``given`` answers belong to the prompt."""
    form = turn_format(tokenizer, _with_end_of_text(tokenizer, base_stops))  # the template's texts around an answer
    stops = stop_ids(tokenizer, base_stops)
    history = chat[:-1]
    check_written(tokenizer, history)  # raises if the template drops a message
    prompt = rendered(tokenizer, history, is_open=True)
    ids, ranges = encoded(tokenizer, prompt)

    in_answer = bytearray(len(prompt))  # 1 for each character of an earlier answer
    stop_texts = [text for text in tokenizer.convert_ids_to_tokens(stops) if text]
    for start, end in islice(earlier_answers(tokenizer, history, prompt, form, stop_texts), given, None):
        in_answer[start:end] = b"\1" * (end - start)
    is_learned = [_overlaps(in_answer, start, end) for start, end in ranges]

    answer = last_answer(tokenizer, chat, prompt, form)
    joined, _ = encoded(tokenizer, prompt + answer)
    answer_ids = joined[len(ids) :]
    if joined[: len(ids)] != ids:
        # One token spans the end of the prompt and the start of the answer. A prediction could never produce it.
        answer_ids, _ = encoded(tokenizer, answer)
    if set(stops).isdisjoint(answer_ids):
        answer_ids.append(form.stop)
    return Tokens(ids + answer_ids, is_learned + [True] * len(answer_ids))


def _overlaps(in_answer: bytearray, start: int, end: int) -> bool:
    """Return whether a token's characters reach into an answer, given a flag for each character of the prompt."""
    if start == end:  # some tokenizers give a blank an empty range
        return start > 0 and all(in_answer[start - 1 : start + 1])
    return any(in_answer[start:end])
