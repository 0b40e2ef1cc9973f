"""The trainers of the pretrained models, compared with what transformers computes from the folder that they save."""

from contextlib import nullcontext
from functools import cache

import numpy as np
import pytest
import torch
import transformers

from fedjob_client._adapter import adapter_of
from fedjob_client._datasets.examples import LazyExamples, PromptAnswer
from fedjob_client._lifecycle.workload import built_in_factory
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.trainer import ClientContext, EvalConfig, TrainConfig, make_trainer
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.config import ClientConfig, Device, Role
from fedjob_workloads._finetuning.trainers import bases
from fedjob_workloads._finetuning.trainers.pretrained import PretrainedTrainer
from fedjob_workloads._finetuning.trainers.tokens import tokens_of
from fedjob_workloads._tables.checks import rehearsal
from tests.adapters import tiny_bases
from tests.support.example_sites import folders

IMAGE, TEXT, LANGUAGE = "image-classifier", "text-classifier", "language-model"
NAMES = ["red", "green", "blue"]
EVALUATION = EvalConfig(round=1)
CHAT = [
    {"role": role, "content": content}
    for role, content in [("system", "be"), ("user", "hi"), ("assistant", "yo"), ("user", "yo"), ("assistant", "ok")]
]


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return cache(lambda kind: str(tiny_bases.write_base(kind, tmp_path_factory.mktemp(kind))))


def dataset(items, labels=None):
    y = np.array(labels or [0] * len(items), dtype=np.int64)
    split = Split(x=LazyExamples(items.__getitem__, np.arange(len(items))), y=y)
    return Dataset.of(split, split, num_classes=labels and max(labels) + 1)


def trainer_of(name, data, *, seed=0, role=Role.TRAINER, **parameters):
    model, source = {"name": name, "parameters": parameters}, {"name": model_traits(name).data_set, "path": "unread"}
    config = ClientConfig(job_uid="u", job_name="job", name="north", model=model, data=source, role=role)
    identity = {"index": 0, "name": "north", "group": "clients", "role": role, "device": Device.CPU}
    context = ClientContext(seed=seed, model=config.model, data=config.data, dataset=data, **identity)
    return make_trainer(built_in_factory(config), context)


def trained(trainer, epochs=6):
    params = trainer.init(trainer.context.seed)
    config = TrainConfig(round=1, epochs=epochs, batch_size=6, learning_rate=0.01, optimizer={"name": "Adam"})
    update = trainer.train(params, config)
    return {name: params[name] + update.delta[name] for name in params}, update


@pytest.mark.slow_except("image-classifier-timm-parameters0-whole", "text-classifier-bert-parameters3-lora")
@pytest.mark.matrix
@pytest.mark.parametrize("lora", [None, {"rank": 2}], ids=["whole", "lora"])
@pytest.mark.parametrize(
    ("name", "kind", "parameters"),
    [
        (IMAGE, "timm", {"imageSize": 40}),
        (IMAGE, "resnet", {"imageSize": 16}),
        (IMAGE, "vit", {}),
        (TEXT, "bert", {"maxLength": 12}),
        (TEXT, "bert", {"frozenEmbeddings": True}),
        (TEXT, "gpt2", {}),
    ],
)
def test_a_classifier_learns_and_a_pipeline_gives_its_loss(base, tmp_path, name, kind, parameters, lora):
    items, labels = (tiny_bases.pictures if name == IMAGE else tiny_bases.texts)(36)
    trainer = trainer_of(name, dataset(items, labels), base=base(kind), lora=lora, **parameters)
    params, _ = trained(trainer)
    metrics = trainer.evaluate(params, EVALUATION)
    assert metrics["loss"] < 0.8 * trainer.evaluate(trainer.init(0), EVALUATION)["loss"]

    def unread():
        raise AssertionError("a server has no data")

    no_data = Dataset(train=unread, test=unread, count_classes=lambda: 3)
    server = trainer_of(name, no_data, role=Role.SERVER, base=base(kind), lora=lora, **parameters)
    server.save_pretrained(params, tmp_path, NAMES)
    task, options = ("image-classification", {}) if name == IMAGE else ("text-classification", {"truncation": True})
    answers = transformers.pipeline(task, str(tmp_path), device="cpu")(items, top_k=3, **options)
    scores = np.array([[{at["label"]: at["score"] for at in answer}[each] for each in NAMES] for answer in answers])
    assert -np.log(scores[np.arange(36), labels]).mean() == pytest.approx(metrics["loss"], abs=1e-4)
    np.testing.assert_allclose(server.predict(params, items), scores, atol=1e-4)
    if "imageSize" in parameters:
        assert next(iter(trainer.make_loader("test", 1)))["pixel_values"].shape[2:] == (parameters["imageSize"],) * 2


@pytest.mark.slow_except("gpt2-whole", "llama-lora")
@pytest.mark.parametrize("lora", [None, {"rank": 4}], ids=["whole", "lora"])
@pytest.mark.parametrize("kind", ["gpt2", "llama"])
def test_a_language_model_has_the_loss_of_transformers_over_the_tokens_of_answers(base, tmp_path, kind, lora):
    items = [PromptAnswer(text, NAMES[label] * (1 + label)) for text, label in zip(*tiny_bases.texts(18), strict=True)]
    trainer = trainer_of(LANGUAGE, dataset(items), base=base(kind), lora=lora)
    params, update = trained(trainer)
    loss = trainer.evaluate(params, EVALUATION)["loss"]
    assert loss < 0.9 * trainer.evaluate(trainer.init(0), EVALUATION)["loss"]
    assert (update.num_examples, trainer.num_test_examples) == (18, 18)

    trainer.save_pretrained(params, tmp_path, None)
    loaded, losses, counts = transformers.pipeline("text-generation", str(tmp_path), device="cpu"), [], []
    for prompt, answer in items:
        parts = (f"u:{prompt}<end>;a:", f"{answer}<end>;") if kind == "llama" else (prompt, f"{answer}<end>")
        first, second = loaded.tokenizer(list(parts))["input_ids"]
        found = loaded.model(torch.tensor([first + second]), labels=torch.tensor([[-100] * len(first) + second]))
        losses.append(found.loss.item())
        counts.append(len(second))
    assert np.average(losses, weights=counts) == pytest.approx(loss, abs=1e-4)
    asked = [{"role": "user", "content": items[0].prompt}] if kind == "llama" else items[0].prompt
    (told,) = trainer.predict(params, items[:1])
    (answer,) = loaded(asked, do_sample=False, max_new_tokens=8, return_full_text=False)
    assert told.startswith(answer["generated_text"])


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        (tiny_bases.TEMPLATE, "yo<end>;ok<end>;"),
        (
            tiny_bases.TEMPLATE.replace(":{{", ":{{ 'think ' if loop.last and m.role == 'assistant' }}{{"),
            "yo<end>think ok<end>;",
        ),
    ],
    ids=["usual", "with thoughts in the last turn"],
)
def test_only_the_turns_of_the_assistant_are_learned(template, expected):
    tokenizer = tiny_bases.tokenizer(template=template)
    tokens = tokens_of(tokenizer, CHAT)
    assert tokenizer.decode(np.array(tokens.ids)[tokens.is_learned]) == expected


def test_a_template_sees_neither_python_nor_the_date():
    with pytest.raises(DataError, match="SecurityError"):
        tokens_of(tiny_bases.tokenizer(template="{{ messages.__class__.__name__ }}"), CHAT)
    tokenizer = tiny_bases.tokenizer(template="{{ strftime_now('%Y') }}" + tiny_bases.TEMPLATE)
    assert tokenizer.decode(tokens_of(tokenizer, CHAT).ids).startswith("2025s:be")


def test_cut_texts_are_counted_and_those_without_an_answer_left_out(base, caplog):
    items = [PromptAnswer("a", "b"), PromptAnswer("a", "b" * 20), PromptAnswer("a" * 20, "b"), PromptAnswer("c", "d")]
    _, update = trained(trainer_of(LANGUAGE, dataset(items), base=base("gpt2"), maxLength=8), epochs=1)
    assert (update.num_examples, update.metrics["truncated"]) == (3, 0.5)
    assert "cutting 2 of 4 training texts after 8 tokens" in caplog.text
    assert "leaving out 1 training examples" in caplog.text
    with pytest.raises(DataError, match=r"none of the training examples .* raise model\.parameters\.maxLength"):
        trained(trainer_of(LANGUAGE, dataset(items[2:3]), base=base("gpt2"), maxLength=8))


@pytest.mark.parametrize(("kind", "name"), [("bert", "word_embeddings.weight"), ("gpt2", "wte.weight")])
def test_frozen_embeddings_are_neither_sent_nor_changed(base, kind, name):
    data = dataset(*tiny_bases.texts(12))
    whole, frozen = (trainer_of(TEXT, data, base=base(kind), frozenEmbeddings=each) for each in (False, True))
    initial, (_, update) = whole.init(0), trained(frozen, epochs=1)
    (absent,) = initial.keys() - update.delta.keys()
    assert absent.endswith(name)
    np.testing.assert_array_equal(frozen.model.get_input_embeddings().weight, initial[absent])


def test_a_training_fills_no_new_tensor_and_has_the_same_result(base, monkeypatch):
    trainer = trainer_of(IMAGE, dataset(*tiny_bases.pictures(12)), base=base("timm"), imageSize=32)
    seen, settings = set(), torch.utils.deterministic
    trainer.model.register_forward_hook(lambda *_: seen.add(settings.fill_uninitialized_memory))
    params, _ = trained(trainer, epochs=1)
    trainer.evaluate(params, EVALUATION)
    assert (seen, settings.fill_uninitialized_memory) == ({False}, True)
    monkeypatch.setattr("fedjob_workloads._finetuning.trainers.pretrained.without_nan_filling", nullcontext)
    np.testing.assert_equal(trained(trainer, epochs=1)[0], params)
    assert True in seen


def test_a_survey_of_three_sites_verifies_and_loads_the_base_once(base, tmp_path, monkeypatch):
    model, calls, configs = {"name": IMAGE, "parameters": {"base": base("resnet")}}, [], []
    for index in range(3):
        data = {"name": "images", "path": str(folders(tmp_path / str(index), count=10 * (index + 1)))}
        identity = {"job_uid": "u", "job_name": "job", "index": index, "name": f"c{index}", "group": f"g{index}"}
        configs.append(ClientConfig(**identity, model=model, data=data, device=Device.CPU))
    for owner, name in ((bases, "verified"), (PretrainedTrainer, "make_model")):
        original = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda given, call=original: calls.append(call.__name__) or call(given))
    found = rehearsal.run(rehearsal.Request(clients=configs))
    assert [site.summary.rows for site in found.survey.sites] == [24, 48, 72]
    assert calls == ["verified", "make_model"]


@pytest.mark.parametrize("lora", [None, {}], ids=["whole", "lora"])
def test_the_head_follows_from_the_seed_even_if_the_base_has_as_many_classes(base, lora):
    data = dataset(*tiny_bases.pictures(6))
    first, again, other = (
        trainer_of(IMAGE, data, seed=seed, base=base("timm"), lora=lora, imageSize=32).init(seed) for seed in (1, 1, 2)
    )
    np.testing.assert_equal(first, again)
    differing = {name for name in first if (first[name] != other[name]).any() and "lora_A" not in name}
    assert [name.partition("timm_model.")[2] for name in differing] == ["fc.weight"]
    assert any(name.endswith("conv2.weight") for name in first) == (lora is None)


@pytest.mark.parametrize(
    ("name", "kind", "parameters", "message"),
    [
        (LANGUAGE, "bert", {}, "sees the tokens that it is to predict"),
        (LANGUAGE, "gpt2", {"maxLength": 65}, "65 is more than the 64 tokens"),
        (LANGUAGE, "llama", {"lora": {"targets": ["query"]}}, "has no layer query; use some of .*q_proj"),
        (LANGUAGE, "vit", {}, "has no tokenizer"),
        (IMAGE, "bert", {}, "has no image processor"),
        (IMAGE, "vit", {"imageSize": 32}, "remove model.parameters.imageSize"),
    ],
)
def test_a_base_that_does_not_fit_is_refused_at_once(base, name, kind, parameters, message):
    data = dataset(*tiny_bases.pictures(3)) if name == IMAGE else dataset(["abc"])
    with pytest.raises(SettingsError, match=message):
        trainer_of(name, data, base=base(kind), **parameters)


def test_a_base_that_lacks_weights_is_refused(tmp_path):
    folder = tiny_bases.write_base("bert", tmp_path)
    transformers.AutoConfig.from_pretrained(folder, num_hidden_layers=2).save_pretrained(folder)
    with pytest.raises(SettingsError, match=r"has no weights for bert\.encoder\.layer\.1\."):
        trainer_of(TEXT, dataset(*tiny_bases.texts(3)), base=str(folder))


@pytest.mark.parametrize(
    ("name", "data", "message"),
    [
        (LANGUAGE, dataset([CHAT]), "the base has no chat template"),
        (LANGUAGE, dataset(["a", "b"], [0, 1]), "remove data.parameters.label"),
        (TEXT, dataset(["a"]), "set data.parameters.label"),
    ],
)
def test_examples_of_another_kind_are_refused_at_once(base, name, data, message):
    with pytest.raises(DataError, match=message):
        trainer_of(name, data, base=base("gpt2"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind"), [(IMAGE, "timm"), (IMAGE, "vit"), (TEXT, "bert"), (LANGUAGE, "gpt2"), (LANGUAGE, "llama")]
)
def test_a_base_of_16_bits_trains_float32_adapters_and_exports_them_unrounded(base, tmp_path, name, kind):
    items, labels = (tiny_bases.pictures if name == IMAGE else tiny_bases.texts)(12)
    data = dataset(items, None if name == LANGUAGE else labels)
    parameters = {"base": base(kind)} | ({"imageSize": 40} if kind == "timm" else {})
    trainer = trainer_of(name, data, lora={"baseType": "BFloat16"}, **parameters)
    frozen = [item for item in trainer.model.parameters() if item.ndim > 1 and not item.requires_grad]
    assert {item.dtype for item in frozen} == {torch.bfloat16}
    assert {item.dtype for item in adapter_of(trainer).module_tensors().values()} == {torch.float32}
    params, _ = trained(trainer, epochs=3)
    loss = trainer.evaluate(params, EVALUATION)["loss"]
    assert loss < trainer.evaluate(trainer.init(0), EVALUATION)["loss"]
    assert len(trainer.predict(params, items[:1])) == 1

    trainer.save_pretrained(params, tmp_path, NAMES)
    exported = getattr(transformers, trainer.auto_class).from_pretrained(tmp_path)
    assert exported.dtype == torch.float32
    batch = {key: value for key, value in trainer._batch(items).items() if key != "labels"}
    assert torch.allclose(exported(**batch).logits, trainer.model.float()(**batch).logits, atol=5e-3)
    in_32_bits = trainer_of(name, data, lora={}, **parameters)
    assert in_32_bits.evaluate(params, EVALUATION)["loss"] == pytest.approx(loss, abs=0.05)


def test_an_encoder_of_16_bits_is_no_language_model(base):
    with pytest.raises(SettingsError, match="as an encoder does"):
        trainer_of(LANGUAGE, dataset(["abc"]), base=base("bert"), lora={"baseType": "BFloat16"})


@pytest.mark.parametrize(("adapts", "rate"), [(True, 0.003), (None, 0.00005)])
def test_the_default_rate_is_fitted_to_a_convolutional_base(base, adapts, rate):
    data = dataset(*tiny_bases.pictures(6))
    trainer = trainer_of(IMAGE, data, base=base("resnet"), imageSize=16, adaptRate=adapts)
    config = TrainConfig(round=1, batch_size=6, learning_rate=0.00005, optimizer={"name": "Adam"})
    update = trainer.train(trainer.init(0), config)
    steps = [np.abs(delta).max() for name, delta in update.delta.items() if name.startswith("classifier")]
    assert max(steps) == pytest.approx(rate, rel=0.01), "the first step of Adam has the size of the rate"
