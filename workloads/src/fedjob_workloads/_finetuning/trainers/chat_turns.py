"""Find the assistant's answers in the text that a language model's template makes of a chat.

Fine-tuning learns only these answers, so the trainer locates them when it turns a chat into tokens. The *history* is
the chat without its last answer, and the *prompt* is its text, up to where that answer begins. The *header* and the
*ending* are the texts that the template writes before and after an answer. A *thought* is reasoning in ``<think>``. An
answer's turn is its position among the messages. With ``is_open``, `rendered` ends its text with the header of the next
answer.

A message is located by a numbered *marker* in a copy of the chat: the question ``Hi`` becomes ``Hifedjobmarker1x``, and
answer 1 begins one header after it. Rendering the chat up to each turn instead would take quadratic time.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from fedjob_client.errors import DataError
from fedjob_workloads._finetuning.trainers.chat_template import (
    ASSISTANT,
    SAMPLE_QUESTION,
    USER,
    Chat,
    Message,
    TurnFormat,
    encoded,
    rendered,
    text_after,
)

_MARKER: Final = re.compile(r"fedjobmarker(\d+)x")
_PLACEHOLDER: Final = "\ue000"
"""A character for private use, with which no answer begins."""
_OPEN_THOUGHT: Final = "<think>"
_CLOSE_THOUGHT: Final = "</think>"
_CONTENTS: Final = {
    "system": "the system message",
    "tool": "the results of tools",
    USER: "a message of the user",
    ASSISTANT: "a message of the assistant",
}
_NOT_LOCATED: Final = (
    "an earlier answer of a chat cannot be located in the text of the base's chat template; give chats with one "
    "answer each, or choose another base"
)


def check_written(tokenizer: Any, history: Chat) -> None:
    """Raise `DataError` if the template leaves a message, a tool or a tool call out of the prompt."""
    parts: list[str] = []

    def marked(text: str, part: str) -> str:
        parts.append(part)
        return text + _marker(len(parts) - 1)

    def renamed(tool: Message, part: str) -> Message:
        function = tool["function"]
        return {**tool, "function": {**function, "name": marked(function["name"], part)}}

    copies = [dict(message) for message in history]
    for message in copies:
        if message["content"].strip():
            part = _CONTENTS.get(message["role"], "a message with an unusual role")
            message["content"] = marked(message["content"], part)
        for key in ("tools", "tool_calls"):
            if key in message:
                message[key] = [renamed(tool, key) for tool in message[key]]
    marked_prompt = rendered(tokenizer, copies, is_open=True)
    written = {int(number) for number in _MARKER.findall(marked_prompt)}
    for number, part in enumerate(parts):
        if number not in written:
            raise _left_out(part)


def last_answer(tokenizer: Any, chat: Chat, prompt: str, form: TurnFormat) -> str:
    """Return the text with which the last message of a chat continues its prompt; raise `DataError`."""
    message = chat[-1]
    whole = rendered(tokenizer, chat)
    answer = whole.removeprefix(prompt) if whole.startswith(prompt) else _answer_alone(tokenizer, message)
    thought, _, conclusion = message["content"].rpartition(_CLOSE_THOUGHT)
    thought = thought.strip().removeprefix(_OPEN_THOUGHT).strip()
    if "tool_calls" in message:
        if not _has_calls(answer, message):
            raise _left_out("tool_calls")
        if thought not in answer or conclusion.strip() not in answer:
            raise _left_out("the text beside tool_calls")
    elif thought not in answer:  # DeepSeek's template removes thoughts, since it is made for prompts
        answer = message["content"] + form.last_ending
    if prompt.rstrip().endswith(_OPEN_THOUGHT):
        return _within_thought(answer)
    return answer


def _answer_alone(tokenizer: Any, message: Message) -> str:
    """Return an answer as it follows a bare question, for a template that rewrites a prompt once it is answered."""
    question = SAMPLE_QUESTION["content"]
    header = text_after(rendered(tokenizer, [SAMPLE_QUESTION], is_open=True), question)
    reply = text_after(rendered(tokenizer, [SAMPLE_QUESTION, message]), question)
    if reply.startswith(header):
        return reply.removeprefix(header)
    # The template opens a given answer differently. That opening is what two unrelated answers have in common.
    other_message = {"role": ASSISTANT, "content": _PLACEHOLDER}
    other_reply = text_after(rendered(tokenizer, [SAMPLE_QUESTION, other_message]), question)
    opening = reply[: _common_length(reply, other_reply)]
    return reply[_end_of_header(tokenizer, header, opening) :]


def _end_of_header(tokenizer: Any, header: str, opening: str) -> int:
    """Return how many characters of an answer's opening the prompt's header stands for, although the two differ.

    That is their common beginning. If the end of the header occurs later in the opening, it is all up to there: the
    header ``<a><c>`` stands for ``<a><b><c>`` in the opening ``<a><b><c><d>``.
    """
    _, ranges = encoded(tokenizer, header)  # whole tokens, since <think> and </think> begin alike
    shared = max((end for _, end in ranges if opening.startswith(header[:end])), default=0)
    for start, _ in ranges:
        tail = header[start:]
        if start >= shared and tail.strip() and tail in opening[shared:]:
            return opening.index(tail, shared) + len(tail)
    return shared


def _within_thought(answer: str) -> str:
    """Return an answer as it follows a thought that the prompt has opened."""
    if _CLOSE_THOUGHT not in answer:
        return _CLOSE_THOUGHT + answer
    if answer.lstrip().startswith(_OPEN_THOUGHT):
        return text_after(answer, _OPEN_THOUGHT).lstrip()
    return answer


def earlier_answers(
    tokenizer: Any, history: Chat, prompt: str, form: TurnFormat, stops: Sequence[str]
) -> Iterator[tuple[int, int]]:
    """Yield the range of characters of each answer within a prompt; raise `DataError`.

    A range includes the answer's ending only if that has one of the ``stops``. Learning an ending without a stop would
    teach the model to go on after its answer.
    """
    turns = [number for number, message in enumerate(history) if message["role"] == ASSISTANT]
    if not turns:
        return
    marked = _with_markers(history, turns)
    positions = _marker_positions(rendered(tokenizer, marked, is_open=True), prompt, turns)
    endings = re.compile("|".join(re.escape(text) for text in (form.ending, *stops) if text))
    next_positions = [*positions[1:], len(prompt)]
    previous_turns = [None, *turns[:-1]]
    for previous, turn, position, next_position in zip(previous_turns, turns, positions, next_positions, strict=True):
        header = _header(tokenizer, marked, previous, turn, form)
        start = position + _common_length(header, prompt[position : position + len(header)])
        ending = endings.search(prompt, start)
        if ending is None:
            raise DataError(_NOT_LOCATED)
        # An answer ends before the next marker, unless it holds that marker because another answer follows at once.
        is_followed_by_answer = turn + 1 < len(history) and history[turn + 1]["role"] == ASSISTANT
        if ending.start() > next_position and not is_followed_by_answer:
            raise DataError(_NOT_LOCATED)
        if not _has_calls(prompt[start : ending.start()], history[turn]):
            raise DataError(_NOT_LOCATED)
        has_stop = any(stop in ending[0] for stop in stops)
        yield start, ending.end() if has_stop else ending.start()


def _has_calls(answer: str, message: Message) -> bool:
    """Return whether the text of an answer names every tool that its message calls."""
    return all(call["function"]["name"] in answer for call in message.get("tool_calls", ()))


def _with_markers(history: Chat, turns: Sequence[int]) -> Chat:
    """Return a chat with a marker at the end of the message before each answer, or at the start of an opening answer.

    Blanks around a message stay outside of the marker, so that a template trims them as it would without it.
    """
    copies = [dict(message) for message in history]
    for turn in turns:
        if turn == 0:
            message = copies[0]
            content = message["content"]
            position = len(content) - len(content.lstrip())
        else:
            message = copies[turn - 1]
            content = message["content"]
            position = len(content.rstrip())
        message["content"] = content[:position] + _marker(turn) + content[position:]
    return copies


def _marker_positions(marked_prompt: str, prompt: str, turns: Sequence[int]) -> list[int]:
    """Return the position in the prompt of each turn's marker; raise `DataError` if the markers have changed it."""
    markers = list(_MARKER.finditer(marked_prompt))
    if [int(marker[1]) for marker in markers] != turns or _MARKER.sub("", marked_prompt) != prompt:
        raise DataError(_NOT_LOCATED)
    positions = []
    inserted = 0
    for marker in markers:
        positions.append(marker.start() - inserted)
        inserted += len(marker[0])
    return positions


def _header(tokenizer: Any, marked: Chat, previous: int | None, turn: int, form: TurnFormat) -> str:
    """Return the text between a turn's marker and its answer; ``previous`` is the assistant's turn before it."""
    if turn == 0:
        return ""
    before = marked[turn - 1]
    follows_plain_question = before["role"] == USER and before["content"].endswith(_marker(turn))
    if follows_plain_question:
        return form.header
    # After a tool's result or trailing blanks, for example, only the template knows what it writes.
    excerpt = marked[:turn] if previous is None else [SAMPLE_QUESTION, *marked[previous:turn]]
    return text_after(rendered(tokenizer, excerpt, is_open=True), _marker(turn))


def _marker(number: int) -> str:
    return f"fedjobmarker{number}x"


def _common_length(first: str, second: str) -> int:
    """Return the number of characters with which both texts begin alike."""
    differences = (position for position, (one, other) in enumerate(zip(first, second, strict=False)) if one != other)
    return next(differences, min(len(first), len(second)))


def _left_out(part: str) -> DataError:
    problem = f"the base's chat template leaves out {part}, so the model would not see that part of a chat"
    return DataError(f"{problem}; write it into the text of a question or an answer, or choose another base")
