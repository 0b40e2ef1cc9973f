"""docs/training/fine-tuning.md with tiny bases: init, run, report, predict, and a folder that transformers loads."""

import html
import json
import re
import runpy
import shlex
import subprocess
from contextlib import chdir

import pytest
import torch
import transformers
from tokenizers import Tokenizer, models, pre_tokenizers

import fedjob
from tests.integration.steering import invoke
from tests.support.repository import ROOT, blocks
from tests.support.runs import FEDJOB, environment

_, PICTURES, APPLY, NOTES, CHAT = blocks(ROOT / "docs/training/fine-tuning.md", "sh")
BRIEFLY = "--set spec.rounds=2 --set spec.training.learningRate=0.003"


@pytest.fixture
def folder(tmp_path):
    with chdir(tmp_path):
        runpy.run_path(str(ROOT / "examples/56-fine-tuning/make_data.py"), run_name="__main__")
        torch.manual_seed(0)
        yield tmp_path


def save_tokenizer(folder):
    text = " ".join(file.read_text("utf-8") for file in folder.glob("*.jsonl"))
    words = ["<pad>", "<unk>", "<end>", *sorted(set(re.findall(r"\w+|[^\w\s]", text)))]
    tokenizer = Tokenizer(models.WordLevel({word: at for at, word in enumerate(words)}, unk_token="<unk>"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    transformers.PreTrainedTokenizerFast(
        tokenizer_object=tokenizer, pad_token="<pad>", unk_token="<unk>", eos_token="<end>", model_max_length=64
    ).save_pretrained(folder / "base")
    return len(words)


def follow(block, folder, extra=BRIEFLY):
    """Run the commands of a block with the tiny base, and return what each has printed."""
    printed = []
    for line in re.split(r"\n| && ", block.strip()):
        program, *words = shlex.split(re.sub(r"--base \S+", f"--base base {extra}", line))
        command = [FEDJOB, *words] if program == "fedjob" else ["bash", "-euc", line]
        done = subprocess.run(command, cwd=folder, env=environment(), capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        printed.append(done.stdout)
    return printed


def page_text(file):
    page = re.sub(r"(?s)<style>.*?</style>|<[^>]*>", " ", file.read_text("utf-8"))
    text = " ".join(html.unescape(page).split())
    assert not re.search(r"(?i)\b(rows?|columns?|regression|outcome|coefficients?)\b", text.partition("Notes on")[0]), (
        text
    )
    return text


def test_pictures_become_a_folder_that_predicts_as_the_job_does(folder):
    config = transformers.ResNetConfig(embedding_size=8, hidden_sizes=[8, 16], depths=[1, 1], layer_type="basic")
    transformers.ResNetModel(config).save_pretrained("base")
    transformers.ConvNextImageProcessor(size={"shortest_edge": 32}).save_pretrained("base")
    drafted, ran, _ = follow(PICTURES, folder)
    assert re.search(r"site south: \d+ training examples \(Square \d+, Triangle \d+\)", drafted)
    assert "run it with: fedjob run job.yaml && fedjob report runs/job\n" in drafted
    assert "fedjob model pull --format pretrained --file tuned/ runs/job" in ran
    text = page_text(folder / "job-report.html")
    for words in ("Classes of the training images", "Circle", "Accuracy by round", "3 classes, united by name"):
        assert words in text
    assert "FedAvgM" in text

    predicted, _ = follow(APPLY.replace("fedjob predict", "fedjob predict -o json"), folder)
    found = json.loads(predicted)
    assert found["classes"] == ["Circle", "Square", "Triangle"]
    assert found["inputs"] == ["new.jpg", *sorted(f"south/Square/{number}.png" for number in range(40))]
    classify = transformers.pipeline("image-classification", "tuned")
    for at in (0, 40):  # from the first request, and from the second
        scores = {each["label"]: each["score"] for each in classify(found["inputs"][at])}
        assert [scores[name] for name in found["classes"]] == pytest.approx(found["probabilities"][at], abs=1e-5)
    card = json.loads((folder / "tuned/fedjob.json").read_text("utf-8"))
    assert (card["classes"], card["round"], "columns" in card) == (found["classes"], 2, False)

    pull = ("model", "pull", "runs/job", "--format", "pretrained", "--file", "tuned/")
    assert "tuned has a model; use --force" in invoke(*pull, cwd=folder).stderr
    assert invoke(*pull, "--force", "--checkpoint", "1", cwd=folder).exit_code == 0
    assert json.loads((folder / "tuned/fedjob.json").read_text("utf-8"))["round"] == 1
    assert [*folder.glob(".tuned*")] == []


def test_texts_are_classified_with_the_names_of_the_sites(folder):
    sizes = {"hidden_size": 16, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
    transformers.BertModel(transformers.BertConfig(vocab_size=save_tokenizer(folder), **sizes)).save_pretrained("base")
    # The draft freezes the embeddings, which are random here, so the one small layer has to learn every word.
    *_, predicted = follow(NOTES, folder, f"{BRIEFLY} --set spec.rounds=5 --set spec.training.epochs=12")
    assert re.search(r"trouble breathing.: yes  \(probability .*\n.*dry skin.: no  \(probability", predicted)
    text = page_text(folder / "notes-report.html")
    assert "Classes of the training texts" in text
    assert "were trained, except for the embeddings of the tokens" in text

    run = fedjob.open("runs/notes")
    rows = run.predict("south.csv")
    assert len(rows) == 100
    (best,) = transformers.pipeline("text-classification", run.model().save_pretrained("tuned"))(rows[99]["input"])
    assert best["label"] == rows[99]["prediction"]
    assert best["score"] == pytest.approx(rows[99][f"p({best['label']})"], abs=1e-5)


def test_a_language_model_continues_held_out_prompts(folder):
    sizes = {"hidden_size": 16, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
    config = transformers.LlamaConfig(vocab_size=save_tokenizer(folder), eos_token_id=2, **sizes)
    transformers.LlamaForCausalLM(config).save_pretrained("base")
    *_, predicted = follow(CHAT, folder)
    assert '  A child has chest pain at work.: "' in predicted
    assert "LoRA adapters of rank 8 were trained" in page_text(folder / "chat-report.html")

    run = fedjob.open("runs/chat")
    first, last = (each["metrics"]["loss"] for each in run.report().to_dict()["history"][-2:])
    assert last < first
    assert all("loss" in row for row in run.report().metrics)
    rows = run.predict(samples=50)
    assert len(rows) == run.report().to_dict()["rows"][1]["sites"]["north-chat"]["count"]
    assert all(row["label"].startswith("Triage") and row["input"]["prompt"].endswith(".") for row in rows)

    generate = transformers.pipeline("text-generation", run.model().save("tuned", format="pretrained"))
    (start,) = generate("A child has", max_new_tokens=3, do_sample=False, return_full_text=False)
    assert start["generated_text"].strip()
    assert run.predict(texts="A child has")[0]["prediction"].strip().startswith(start["generated_text"].strip())
