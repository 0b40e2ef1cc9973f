"""The classes of docs/training/frameworks.md learn, load, and give the same updates on a host as in processes."""

import json
import runpy
import sys

import numpy as np
import pytest
import torch
from transformers import BertConfig, BertModel, BertTokenizer

from tests.support.hosted import a_host_config, assert_same_on_hosts
from tests.support.repository import ROOT, blocks
from tests.support.runs import Folder, fedjob

GUIDE = ROOT / "docs/training/frameworks.md"
WORDS = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "bad", "good", "film", "book", "a", "very"]

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # advice about workers and pinned memory


def write_data(folder):
    generator = np.random.default_rng(2)
    for client in range(3):
        (own := folder / "data" / str(client)).mkdir(parents=True)
        for split in ("train", "test"):
            x = generator.normal(size=(48, 8)).astype(np.float32)
            np.savez(own / split, x=x, y=(y := (x[:, 0] > 0).astype(np.int64)))
            texts = [f"a {WORDS[5 + label]} {generator.choice(WORDS[7:])}" for label in y]
            rows = [
                {"text": text, "label": ("negative", "positive")[label]} for text, label in zip(texts, y, strict=True)
            ]
            (own / f"{split}.jsonl").write_text("\n".join(map(json.dumps, rows)))
    torch.manual_seed(0)
    sizes = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 1}
    BertModel(BertConfig(vocab_size=len(WORDS), initializer_range=0.2, **sizes)).save_pretrained(folder / "base")
    BertTokenizer(vocab={word: number for number, word in enumerate(WORDS)}).save_pretrained(folder / "base")


def own_loss(library, net, client):
    """Return the loss of a loaded model on a client's held-out data, without fedjob."""
    file = np.load(f"data/{client}/test.npz")
    x, y = torch.from_numpy(file["x"]), torch.from_numpy(file["y"])
    if library == "transformers":
        with open(f"data/{client}/test.jsonl") as lines:  # noqa: PTH123
            x = sys.modules["client"].TOKENIZER([json.loads(line)["text"] for line in lines], return_tensors="pt")
        scores = net.eval()(**x).logits
    else:
        scores = net.eval()(x)
    return torch.nn.functional.cross_entropy(scores, y).item()


@pytest.mark.parametrize(("place", "library"), list(enumerate(["transformers", "lightning"])))
def test_a_recipe(place, library, tmp_path, monkeypatch, request):
    recipes = blocks(GUIDE, "python")[-4:]
    client, loading = recipes[2 * place : 2 * place + 2]
    assert library in client
    for name, text in {"client.py": client, "loading.py": loading, "job.yaml": blocks(GUIDE, "yaml")[-1]}.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    write_data(tmp_path)
    done = fedjob(*blocks(GUIDE, "sh")[-1].split()[1:], cwd=tmp_path, timeout=270)
    assert done.returncode == 0, done.stdout + done.stderr
    run = Folder(tmp_path / "run")
    assert not run.document()["status"].get("warnings")
    metrics = run.rounds()[-1].metrics
    assert metrics["accuracy"] > 0.85

    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "client", raising=False)
    request.addfinalizer(lambda: sys.modules.pop("client", None))
    net = runpy.run_path("loading.py")["net"]
    assert np.mean([own_loss(library, net, client) for client in range(3)]) == pytest.approx(metrics["loss"], rel=1e-3)
    assert_same_on_hosts(a_host_config("client:Client", data={"path": "data"}), tmp_path / "state")
