"""Imported first by the copy of each of Flower's examples, in Flower and in fedjob: see flower_examples.py.

It replaces downloads by small random data, seeds every message alike, and writes down the metrics of the result.
"""

import json
import os
import random
import sys
import zlib
from functools import wraps
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace
from typing import Any, Final

import numpy as np
from flwr.clientapp import ClientApp
from flwr.server import History
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import Result

ROWS: Final = 55
"""Two clients get different numbers of them."""
WORDS: Final = ["[UNK]", "[END]", "###", "Response", ":", "good", "bad", "long", "film"]
IMAGES: Final = {"cifar": ("img", (32, 32, 3)), "mnist": ("image", (28, 28)), "flowers": ("image", (32, 32, 3))}


def load_dataset(path: str, *_: Any, split: str | None = None, **__: Any) -> Any:
    """Return random rows with the columns of a public data set."""
    datasets = import_module("datasets")
    rows = 7 if "flowers" in path else ROWS  # its model is large
    parts = {name: _columns(path, count) for name, count in (("train", rows), ("test", rows // 3))}
    found = datasets.DatasetDict({name: datasets.Dataset.from_dict(columns) for name, columns in parts.items()})
    return found[split] if split else found


def _columns(path: str, rows: int) -> dict[str, Any]:
    source, numbers = np.random.default_rng(rows), np.arange(rows)
    for word, (column, shape) in IMAGES.items():
        if word in path:
            pixels = source.integers(0, 256, (rows, *shape), np.uint8)
            return {column: list(map(import_module("PIL.Image").fromarray, pixels)), "label": numbers % 10}
    if "iris" in path:
        names = [f"{part}_{side}" for part in ("petal", "sepal") for side in ("length", "width")]
        return {name: source.normal(numbers % 3) for name in names} | {"species": numbers % 3}
    if "adult" in path or "titanic" in path:
        label = "income" if "adult" in path else "Survived"
        return {f"x{index}": source.normal(numbers % 2) for index in range(14)} | {label: numbers % 2}
    texts = [" ".join(source.choice(WORDS[5:], 6)) for _ in numbers]
    if "imdb" in path:
        return {"text": texts, "label": numbers % 2}
    return dict.fromkeys(("instruction", "input", "output"), texts)


def _accuracy(_: str) -> Any:
    right: list[bool] = []
    return SimpleNamespace(
        add_batch=lambda predictions, references: right.extend((predictions == references).tolist()),
        compute=lambda: {"accuracy": sum(right) / len(right)},
    )


def _small_vit(**_: Any) -> Any:
    torch = import_module("torch")
    with torch.random.fork_rng():
        torch.manual_seed(0)  # the same everywhere, as pretrained weights are
        return import_module("torchvision.models").VisionTransformer(224, 16, 1, 12, 768, 64)


def _seed(*parts: object) -> None:
    """Seed all libraries that are in use."""
    seed = zlib.crc32(repr(parts).encode()) // 2
    random.seed(seed)
    np.random.seed(seed)  # noqa: NPY002 - the examples use the global generator
    for module, function in (
        ("torch", "manual_seed"),
        ("mlx.core.random", "seed"),
        ("keras.utils", "set_random_seed"),
    ):
        if module in sys.modules:
            getattr(sys.modules[module], function)(seed)
    if monai := sys.modules.get("monai.utils"):
        monai.set_determinism(seed)
    if torch := sys.modules.get("torch"):
        torch.set_num_threads(1)


def _seed_client(_: Any, message: Any, context: Any) -> None:
    rounds = [record.get("server-round") for record in message.content.config_records.values()]
    _seed(context.node_config["partition-id"], message.metadata.message_type, message.metadata.group_id or rounds)


def _write_metrics(result: Any) -> None:
    metrics = {name: value for name, value in vars(result).items() if name != "arrays"}
    Path(os.environ["EXAMPLE_METRICS"]).write_text(json.dumps(metrics, default=dict))


def _before(kind: type, name: str, hook: Any) -> None:
    method = getattr(kind, name)

    @wraps(method)
    def hooked(*args: Any, **named: Any) -> Any:
        hook(*args, **named)
        return method(*args, **named)

    setattr(kind, name, hooked)


def install(package: str) -> None:
    """Patch the libraries that the package with this ``__init__.py`` uses."""
    code = "".join(path.read_text() for path in Path(package).parent.glob("*.py"))
    if "datasets" in code:
        vars(import_module("datasets"))["load_dataset"] = load_dataset
    if "from evaluate " in code:
        vars(import_module("evaluate"))["load"] = _accuracy
    if "opacus" in code:  # fedjob gives these secret generators, with which no two runs can be compared
        for name in ("optimizers:DPOptimizer", "utils.uniform_sampler:UniformWithReplacementSampler"):
            resolve_name(f"opacus.{name}").generator = property(lambda _: None, lambda *_: None)
    if "vit_b_16" in code:
        vars(import_module("torchvision.models"))["vit_b_16"] = _small_vit
    _before(ClientApp, "__call__", _seed_client)
    _before(ServerApp, "__call__", lambda *_, **__: _seed())
    _before(Result, "__str__", _write_metrics)  # Flower logs both at the end
    _before(History, "__repr__", _write_metrics)


def write_inputs(name: str) -> None:
    """Write the files that an example expects into the current folder."""
    if name in ("embedded-devices", "supernode-authentication"):
        rows = load_dataset("mnist" if name == "embedded-devices" else "cifar", split="train")
        for index in range(2):
            rows.shard(2, index).train_test_split(0.2, seed=0).save_to_disk(f"part-{index}")
    if name == "quickstart-monai":
        for index, image in enumerate(_columns("mnist", 15)["image"]):
            Path(f"MedNIST/{index % 6}").mkdir(parents=True, exist_ok=True)
            image.resize((64, 64)).save(f"MedNIST/{index % 6}/{index}.png")
    if name == "fedrag":
        for corpus in ("statpearls", "textbooks"):
            Path("data/corpus", corpus).mkdir(parents=True, exist_ok=True)
            for file in ("faiss.index", "all_doc_ids.npy"):
                Path("data/corpus", corpus, file).touch()
        questions = {"1": {"question": "good", "options": {}, "answer": "A"}}
        Path("data/mirage.json").write_text(json.dumps({"pubmedqa": questions, "bioasq": questions}))
    if name.startswith(("flowertune-llm", "fedrag", "quickstart-huggingface")):
        _write_language_model("bert" if name == "quickstart-huggingface" else "llama")


def _write_language_model(kind: str) -> None:
    transformers, tokenizers = import_module("transformers"), import_module("tokenizers")
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel({word: at for at, word in enumerate(WORDS)}, WORDS[0]))
    words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    transformers.PreTrainedTokenizerFast(
        tokenizer_object=words,
        eos_token=WORDS[1],
        pad_token=WORDS[1],
        model_input_names=["input_ids", "attention_mask"],
    ).save_pretrained("tiny")
    config = transformers.AutoConfig.for_model(
        kind, vocab_size=len(WORDS), hidden_size=64, intermediate_size=64, num_hidden_layers=1, num_attention_heads=2
    )
    maker = transformers.AutoModel if kind == "bert" else transformers.AutoModelForCausalLM
    _seed()
    maker.from_config(config).save_pretrained("tiny")
