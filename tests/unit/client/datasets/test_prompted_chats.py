"""Files whose prompts and completions are lists of messages, as TRL writes them."""

import json
import pickle

import pytest

from fedjob_client._datasets.examples import PromptAnswer
from fedjob_client.errors import DataError
from fedjob_workloads._tables.media.text_files import read_texts
from tests.support.example_sites import alone
from tests.unit.client.datasets.test_texts import CHAT, SUFFIXES, written

QUESTION, ANSWER = CHAT


def examples(path, rows):
    return list(alone("texts", written(path, rows), heldOut=0).train.x)


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_prompt_and_completion_become_one_chat(tmp_path, suffix):
    prompt = [*CHAT, QUESTION]
    rows = [{"prompt": prompt, "completion": [ANSWER]}, {"prompt": prompt, "completion": []}]
    (chat,) = examples(tmp_path / f"a{suffix}", rows)
    assert (chat, pickle.loads(pickle.dumps(chat)).prompt_length) == (CHAT * 2, 3)
    assert list(read_texts(written(tmp_path / f"b{suffix}", [{"prompt": prompt}]), {})) == [prompt]


@pytest.mark.parametrize(("prompt", "completion"), [([QUESTION], "Hello"), ("Hi, you", [ANSWER])])
def test_one_of_them_may_be_a_text(tmp_path, prompt, completion):
    assert examples(tmp_path / "a.jsonl", [{"prompt": prompt, "completion": completion}]) == [CHAT]


def test_their_tools_are_read(tmp_path):
    (chat,) = examples(tmp_path / "a.jsonl", [{"prompt": [QUESTION], "completion": [ANSWER], "tools": [{"name": "f"}]}])
    assert chat[0]["tools"] == [{"type": "function", "function": {"name": "f"}}]


@pytest.mark.parametrize("suffix", [".jsonl", ".csv"])
def test_a_text_that_quotes_a_chat_stays_a_text(tmp_path, suffix):
    row = {"prompt": json.dumps(CHAT), "completion": "A greeting"}
    assert examples(tmp_path / f"a{suffix}", [row]) == [PromptAnswer(*row.values())]


@pytest.mark.parametrize(
    ("row", "problem"),
    [
        ({"prompt": ["a"], "completion": [ANSWER]}, "several values in column 'prompt'"),
        ({"prompt": [{"role": "user"}], "completion": [ANSWER]}, "whose content is no text"),
        ({"question": [QUESTION], "answer": [ANSWER], "context": "a"}, "messages beside column 'context'"),
    ],
)
def test_other_lists_are_refused(tmp_path, row, problem):
    with pytest.raises(DataError, match=f"line 1 has .*{problem}"):
        examples(tmp_path / "a.jsonl", [row])
