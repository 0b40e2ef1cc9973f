"""A chat is trained as it is asked, whatever its template does."""

import numpy as np
import pytest
import transformers

from fedjob_client.errors import DataError
from fedjob_workloads._finetuning.trainers.tokens import prompt_ids, stop_ids, tokens_of
from tests.adapters import tiny_bases
from tests.adapters.test_pretrained import CHAT, LANGUAGE, dataset, trained, trainer_of

USUAL = tiny_bases.TEMPLATE
LATE_SYSTEM = USUAL.replace("in messages", "in messages if m.role != 'system'").replace(
    ":{{", ":{{ messages[0].content if loop.last and m.role == 'user' and messages[0].role == 'system' }}{{"
)
THINKING = USUAL.replace("%}a:", "%}a:<think>").replace("m.content", "m.content.split('</think>')[-1]")
WITH_TOOLS = "{% for t in tools or [] %}{{ t.function.name }};{% endfor %}" + USUAL.replace(
    "<end>", "{% for c in m.tool_calls %}?{{ c.function.name }}{% endfor %}<end>"
)
LAB = [{"type": "function", "function": {"name": "lab", "arguments": {}}}]
CALL = {"role": "assistant", "content": "", "tool_calls": LAB}
RESULT = {"role": "tool", "content": "5"}
THOUGHT = {"role": "assistant", "content": "<think>hm</think>ok"}


def tokenizer_of(template):
    tokenizer = tiny_bases.tokenizer(template=template)
    tokenizer.add_tokens(["<think>", "</think>", "<turn>", ":z"])
    return tokenizer


TEMPLATES = {
    "system message only in the open question": (LATE_SYSTEM, CHAT, "yo<end>;ok<end>;"),
    "open thought": (THINKING, CHAT, "yo<end></think>ok<end>;"),
    "removed thought": (THINKING, [CHAT[1], THOUGHT], "hm</think>ok<end>;"),
    "own end of turn": (USUAL.replace("<end>", "<turn>"), CHAT, "yo<turn>;ok<turn>;"),
    "no end of turn": (USUAL.replace("<end>", ""), CHAT, "yook;<end>"),
    "earlier end that is no stop": (
        USUAL.replace("<end>", "{{ '<end>' if loop.last else '<turn>' }}"),
        CHAT,
        "yook<end>;",
    ),
    "token across the border": (USUAL, [CHAT[1], CHAT[2] | {"content": "zu"}], "zu<end>;"),
    "greeting": (USUAL, CHAT[2:], "yo<end>;ok<end>;"),
    "tools": (
        WITH_TOOLS,
        [CHAT[1] | {"tools": LAB}, CALL, RESULT, CALL, RESULT, CHAT[4]],
        "?lab<end>;?lab<end>;ok<end>;",
    ),
}


@pytest.mark.parametrize(("template", "chat", "learned"), TEMPLATES.values(), ids=TEMPLATES)
def test_training_begins_with_the_prompt_and_reaches_a_stop(template, chat, learned):
    tokenizer = tokenizer_of(template)
    tokens = tokens_of(tokenizer, chat)
    prompt = prompt_ids(tokenizer, chat[:-1])
    assert tokens.ids[: len(prompt)] == prompt
    assert tokenizer.decode(np.array(tokens.ids)[tokens.is_learned]) == learned
    assert set(tokens.ids[len(prompt) :]) & set(stop_ids(tokenizer, frozenset()))


@pytest.mark.parametrize(
    ("template", "chat", "message"),
    [
        (USUAL.replace("in messages", "in messages if m.role != 'system'"), CHAT, "leaves out the system message"),
        (USUAL, [CHAT[1], CALL], "leaves out tool_calls"),
        (USUAL, [CHAT[1], CALL, RESULT, CHAT[4]], "leaves out tool_calls"),
        (USUAL, [CHAT[1] | {"tools": LAB}, CHAT[4]], "leaves out tools"),
        (USUAL.replace("m.content", "m.content.text"), CHAT, "does not write the text"),
        (USUAL.replace(":{{", "{{ m.content|length }}:{{"), CHAT, "cannot be located"),
    ],
    ids=range(6),
)
def test_a_template_that_loses_a_part_is_refused(template, chat, message):
    with pytest.raises(DataError, match=message):
        tokens_of(tokenizer_of(template), chat)


@pytest.mark.parametrize("turn", [CHAT[3:], [CALL, RESULT]], ids=["questions", "tools"])
def test_each_message_is_rendered_only_a_few_times(turn, monkeypatch):
    tokenizer = tokenizer_of(WITH_TOOLS)
    apply = tokenizer.apply_chat_template
    messages = []
    monkeypatch.setattr(
        tokenizer, "apply_chat_template", lambda chat, **named: messages.extend(chat) or apply(chat, **named)
    )
    chat = [CHAT[1], *turn * 100, CHAT[4]]
    tokens_of(tokenizer, chat)
    assert len(chat) < len(messages) < 7 * len(chat)


@pytest.mark.parametrize("lora", [None, {}], ids=["whole", "lora"])
def test_prediction_and_export_stop_at_the_end_of_the_turn(tmp_path, lora):
    base = tiny_bases.write_base("llama", tmp_path / "base")
    tokenizer = tiny_bases.tokenizer(template=USUAL.replace("<end>", "<cls>"))
    tokenizer.add_tokens(["<cls>"], special_tokens=True)
    tokenizer.save_pretrained(base)
    trainer = trainer_of(LANGUAGE, dataset([CHAT[3:]]), base=str(base), lora=lora)
    params, _ = trained(trainer, epochs=40)
    assert list(trainer.predict(params, [CHAT[3:4]])) == ["ok"]
    trainer.save_pretrained(params, tmp_path / "tuned")
    pipeline = transformers.pipeline("text-generation", str(tmp_path / "tuned"), device="cpu")
    assert pipeline(CHAT[3:4], do_sample=False, max_new_tokens=9, return_full_text=False) == [{"generated_text": "ok"}]
