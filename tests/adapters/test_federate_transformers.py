"""`script.federate` with the trainers of transformers and TRL."""

from functools import partial
from pathlib import Path

import numpy as np
import pytest
import torch
import transformers as hf
from safetensors.numpy import load_file
from transformers.trainer_callback import ExportableState

from fedjob_client import script
from fedjob_client.errors import ScriptFaultError, TrainerError
from fedjob_client.script._reference import _note_reference
from fedjob_protocol.training import TrainingConfig
from tests.adapters.driven_scripts import OneClientJob, assert_restarts_change_nothing
from tests.adapters.tiny_bases import texts, write_base

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # advice about workers and pinned memory

ROWS = [{"x": row[:3], "labels": row[3:]} for row in torch.randn(14, 4, generator=torch.Generator().manual_seed(0))]


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_DISABLE_TELEMETRY", True)


class Net(torch.nn.Linear):
    def __init__(self, dropout):
        super().__init__(3, 1)
        self.dropout = torch.nn.Dropout(dropout)

    def forward(self, x, labels):
        scores = super().forward(self.dropout(x))
        return {"loss": (scores - labels).square().mean(), "logits": scores}


class Nudge(hf.TrainerCallback, ExportableState):
    """Makes the model depend on the trainer's counters, and on one of its own."""

    steps = 0

    def on_step_end(self, args, state, control, model, **_):
        self.steps += 1
        model.bias.data += 0.01 * (state.epoch + state.global_step + state.num_train_epochs + self.steps)

    def state(self):
        return {"args": {}, "attributes": {"steps": self.steps}}


class Stopper(hf.TrainerCallback):
    def on_step_end(self, args, state, control, **_):
        control.should_training_stop = True


def train(*, dropout=0.2, callbacks=(Nudge,), change=None, checkpoint=None, **settings):
    """Train on ten examples, in five batches."""
    torch.manual_seed(0)
    usual = {"per_device_train_batch_size": 2, "learning_rate": 0.1, "num_train_epochs": 6, "logging_steps": 2}
    args = hf.TrainingArguments("output", use_cpu=True, disable_tqdm=True, **usual | settings)
    trainer = hf.Trainer(Net(dropout), args, train_dataset=ROWS[:10], eval_dataset=ROWS[10:], callbacks=list(callbacks))
    script.federate(trainer)
    if change:
        change(trainer)
    trainer.train(resume_from_checkpoint=checkpoint)
    return trainer


def test_one_client_trains_and_evaluates_as_the_script_does_alone():
    own = partial(train, dropout=0, gradient_accumulation_steps=2, warmup_steps=2)
    job = OneClientJob(epochs=2).run(own, "t1 t2 t3 e3")
    assert list(Path("output").rglob("*")) == [Path("output/sites-1")]
    alone = own()
    for name, value in alone.model.state_dict().items():
        np.testing.assert_allclose(job.models[3][name], value, rtol=1e-5, atol=1e-6)
    losses = [result.metrics["loss"] for result in job.results.values()]
    assert np.mean(losses) == pytest.approx(alone.state.log_history[-1]["train_loss"], rel=1e-5)
    assert job.evaluations[3].metrics == {"loss": pytest.approx(alone.evaluate()["eval_loss"], rel=1e-5)}
    assert (job.results[3].num_examples, job.evaluations[3].num_examples) == (10, 4)


def with_scaler(trainer):
    """Use the scaler of a GPU. It starts so high that steps are skipped."""
    trainer.accelerator.scaler = torch.amp.GradScaler("cpu", init_scale=2.0**127, backoff_factor=2.0**-125)


@pytest.mark.parametrize(
    ("training", "settings"),
    [
        ({"local_steps": 4}, {"gradient_accumulation_steps": 2, "eval_strategy": "steps", "eval_steps": 3}),
        pytest.param({"epochs": 2, "proximal_mu": 0.1}, {"change": with_scaler}, marks=pytest.mark.slow),
        pytest.param({}, {"dataloader_num_workers": 1, "dataloader_persistent_workers": True}, marks=pytest.mark.slow),
    ],
    ids=["steps", "scaler", "workers"],
)
def test_a_restart_changes_nothing(training, settings):
    assert_restarts_change_nothing(partial(train, **settings), **training)


def test_the_schedule_continues_and_its_end_is_an_error():
    job = OneClientJob(local_steps=3)
    with pytest.raises(TrainerError, match=r"outlasts.*raise num_train_epochs.*9 of 10 steps are done"):
        job.run(partial(train, num_train_epochs=2), "t1 t2 t3 t4")
    assert [result.metrics["learning_rate"] for result in job.results.values()] == pytest.approx([0.1, 0.07, 0.04])


@pytest.mark.parametrize(("rounds", "whole"), [(3, None), (2, TrainingConfig(epochs=2))], ids=["job", "trial"])
def test_a_job_that_outlasts_the_epochs_is_refused_before_a_step(rounds, whole):
    job = OneClientJob().until(rounds, whole)
    with pytest.raises(ScriptFaultError, match=r"outlasts.*raise num_train_epochs.*0 of 10 steps are done"):
        job.run(partial(train, num_train_epochs=2), "t1")
    OneClientJob().until(2).run(partial(train, num_train_epochs=2), "t1 t2")


class Headed(hf.Trainer):
    """Has a loss with weights, which also refers to the model. Its optimizer has a further weight without a name."""

    def __init__(self, model, *arguments, **named):
        super().__init__(model, *arguments, **named)
        self.losses = {"main": torch.nn.ModuleDict({"model": model, "head": torch.nn.Linear(1, 1)})}
        scale = torch.ones(1, requires_grad=True)
        self.scaled = lambda scores: scale * scores
        trained = [item for item in self.losses["main"].parameters() if item.requires_grad]
        self.optimizer = torch.optim.Adam([*trained, scale], 0.1)
        self.optimizer.register_step_post_hook(lambda optimizer, *_: optimizer.zero_grad())

    def compute_loss(self, model, inputs, return_outputs=False, **_):
        scores = self.scaled(self.losses["main"].head(model(**inputs)["logits"][:, -1:].reshape(-1, 1)))
        loss = (scores - 1).square().mean()
        return (loss, {"logits": scores}) if return_outputs else loss


def with_head(model=None, rows=ROWS):
    torch.manual_seed(0)
    settings = {"num_train_epochs": 3, "max_grad_norm": 0.1, "remove_unused_columns": False}
    args = hf.TrainingArguments("output", use_cpu=True, disable_tqdm=True, **settings)
    trainer = Headed(model() if model else Net(0), args, train_dataset=rows[:8], eval_dataset=rows[8:] or None)
    script.federate(trainer)
    trainer.train()
    return trainer


def test_the_weights_of_a_loss_are_shared_and_train_as_they_do_alone():
    job = assert_restarts_change_nothing(with_head)
    alone = with_head()
    expected = {
        f"beside_model.losses.main.head.{name}": value for name, value in alone.losses["main"].head.state_dict().items()
    }
    expected |= alone.model.state_dict() | {"beside_model.0": alone.scaled(1).detach()}
    assert job.models[3].keys() == expected.keys()
    for name, value in expected.items():
        np.testing.assert_allclose(job.models[3][name], value, rtol=1e-4, atol=1e-6)


@pytest.mark.parametrize("lora", [False, True])
def test_a_model_with_weights_beside_it_is_exported_without_them(lora):
    def model():
        sizes = {"hidden_size": 4, "num_hidden_layers": 1, "num_attention_heads": 1, "intermediate_size": 4}
        base = hf.BertForSequenceClassification(hf.BertConfig(vocab_size=5, **sizes))
        peft = pytest.importorskip("peft")
        return peft.get_peft_model(base, peft.LoraConfig(r=1, target_modules=["query"])) if lora else base

    job = OneClientJob().run(partial(with_head, model, [{"input_ids": torch.tensor([1, 2])}] * 8), "t1 x1")
    (file,) = Path("exported").glob("*.safetensors")
    own = {name: array for name, array in job.models[1].items() if not name.startswith("beside_model.")}
    assert 0 < len(own) == len(job.models[1]) - 3
    saved = load_file(file)
    assert sorted(array.tobytes() for array in saved.values()) == sorted(array.tobytes() for array in own.values())
    assert job.ready.model.description.pretrained


@pytest.mark.slow_except("random-2", "sequential-1")
@pytest.mark.parametrize("accumulation", [1, 2])
@pytest.mark.parametrize("order", ["random", "sequential"])
def test_a_round_continues_the_epoch(order, accumulation):
    seen = []

    def watch(trainer):
        trainer.model.register_forward_pre_hook(
            lambda _, __, named: seen.extend(named["x"][:, 0].tolist()), with_kwargs=True
        )

    own = partial(train, change=watch, train_sampling_strategy=order, gradient_accumulation_steps=accumulation)
    OneClientJob(local_steps=2).run(own, "t1 t2").run(own, "t3 t4 t5")
    assert sorted(seen[:10]) == sorted(seen[10:20]) == sorted(row["x"][0].item() for row in ROWS[:10])
    assert (seen[:10] == seen[10:20]) == (order == "sequential")


def test_a_job_with_init_from_has_another_order():
    origin = OneClientJob().run(train, "").models[0]
    own = partial(train, dropout=0)
    assert OneClientJob(origin=origin).run(own, "t1").outcome() != OneClientJob().run(own, "t1").outcome()
    assert_restarts_change_nothing(own, origin=origin, local_steps=2)


@pytest.mark.parametrize("steps", ["s1 s2 t3 t4", "t1 s2 t3 t4"])
def test_the_schedule_follows_the_round_of_the_job(steps):
    job = OneClientJob(local_steps=3).run(partial(train, max_steps=20), steps)
    assert [job.results[number].metrics["learning_rate"] for number in (3, 4)] == pytest.approx([0.07, 0.055])


def test_a_longer_schedule_and_another_rate_take_effect_on_resuming(caplog):
    job = OneClientJob(local_steps=2).run(partial(train, max_steps=4), "t1 t2")
    job.run(partial(train, max_steps=8), "t3").run(partial(train, max_steps=8, learning_rate=0.02), "t4")
    assert [job.results[number].metrics["learning_rate"] for number in (3, 4)] == pytest.approx([0.05, 0.005])
    assert "the rest follows it" in caplog.text


def test_a_constant_rate_has_no_end():
    job = OneClientJob().run(partial(train, max_steps=2, lr_scheduler_type="constant"), "t1 t2")
    assert job.results[2].metrics["learning_rate"] == 0.1


def test_a_warm_up_may_begin_at_zero():
    job = OneClientJob(local_steps=1).run(partial(train, warmup_steps=2), "t1 t2")
    assert [result.metrics["learning_rate"] for result in job.results.values()] == [0, 0.05]


def having(**attributes):
    return {"change": lambda trainer: vars(trainer).update(attributes)}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (having(is_deepspeed_enabled=True), "DeepSpeed"),
        (having(is_fsdp_enabled=True), "FSDP"),
        ({"checkpoint": True, "auto_find_batch_size": True}, "resume_from_checkpoint.*auto_find_batch_size"),
        ({"callbacks": [hf.EarlyStoppingCallback]}, "EarlyStoppingCallback.*spec.stop"),
        ({"callbacks": [Stopper]}, "asked to end the training"),
        ({"load_best_model_at_end": True, "eval_strategy": "steps"}, "load_best_model_at_end"),
        ({"learning_rate": 0.0}, "not above 0 in any step of round 1"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(settings, message):
    job = OneClientJob(local_steps=2)
    with pytest.raises(TrainerError, match=message):
        job.run(partial(train, **settings), "t1")
    assert not job.results


@pytest.mark.parametrize(
    ("labels", "expected"), [({"benign": "1", "malignant": 0}, {"benign": 1, "malignant": 0}), ({"LABEL_0": 0}, None)]
)
def test_the_classes_are_those_of_the_models_config(labels, expected):
    def configure(trainer):
        trainer.model.config = hf.BertConfig()
        trainer.model.config.label2id.clear()
        trainer.model.config.label2id.update(labels)

    assert OneClientJob().run(partial(train, change=configure), "").ready.class_to_idx == expected


def test_another_object_is_refused():
    with pytest.raises(TypeError, match=r"got a Net.*script\.rounds"):
        OneClientJob().run(lambda: script.federate(Net(0)), "t1")


def tune(method, base, *, lora=True, has_reference=False, **settings):
    """Train with LoRA, and with the defaults of TRL."""
    trl = pytest.importorskip("trl")
    words, _ = texts(12)
    columns = {
        "SFT": {"text": words},
        "DPO": {"prompt": words, "chosen": ["yes"] * 12, "rejected": ["no"] * 12},
        "GRPO": {"prompt": words[:3]},
    }
    data = pytest.importorskip("datasets").Dataset.from_dict(columns[method])
    others = {"ref_model": hf.AutoModelForCausalLM.from_pretrained(base)} if has_reference else {}
    if method == "GRPO":
        others["reward_funcs"] = lambda completions, **_: [float(sum(map(ord, each))) for each in completions]
        settings["max_completion_length"] = 2
    hf.set_seed(0)
    trainer = getattr(trl, f"{method}Trainer")(
        str(base),
        args=getattr(trl, f"{method}Config")(use_cpu=True, disable_tqdm=True, **settings),
        train_dataset=data,
        eval_dataset=data,
        peft_config=pytest.importorskip("peft").LoraConfig() if lora else None,
        **others,
    )
    script.federate(trainer)
    trainer.train()


@pytest.mark.slow
@pytest.mark.parametrize("method", ["SFT", "DPO", "GRPO"])
def test_trl_sends_only_the_adapter_and_survives_restarts(method, tmp_path):
    job = assert_restarts_change_nothing(partial(tune, method, write_base("llama", tmp_path / "base")))
    assert all("lora_" in name for name in job.models[3])
    assert "loss" in job.evaluations[3].metrics
    assert not job.evaluations[3].metrics.keys() & {"runtime", "num_tokens", "epoch"}


@pytest.fixture
def preferences(tmp_path, monkeypatch):
    """Return a function that gives a script with DPO, and a job that begins with other weights than its own."""
    trl = pytest.importorskip("trl.trainer.dpo_trainer")
    for owner, name in ((trl.DPOTrainer, "__init__"), (trl, "use_adapter")):
        monkeypatch.setattr(owner, name, getattr(owner, name))  # undoes what a script's process changes for good
    _note_reference(trl.__name__)
    base = write_base("gpt2", tmp_path / "base")

    def prepare(**settings):
        own = partial(tune, "DPO", base, bf16=False, per_device_train_batch_size=12, learning_rate=0.01, **settings)
        noise = np.random.default_rng(0)
        first = OneClientJob().run(own, "").models[0]
        origin = {name: array + noise.normal(0, 0.3, array.shape).astype(array.dtype) for name, array in first.items()}
        return own, partial(OneClientJob, origin=origin)

    return prepare


@pytest.mark.slow
@pytest.mark.parametrize("lora", [True, False])
def test_the_reference_of_dpo_is_the_model_of_init_from(preferences, lora):
    own, new_job = preferences(lora=lora)
    calm = new_job().run(own, "t1 t2 e2")
    assert calm.results[1].metrics["loss"] == pytest.approx(np.log(2), abs=1e-4)
    assert calm.results[2].metrics["loss"] < np.log(2) - 1e-3
    assert new_job().run(own, "t1").run(own, "t2").outcome() == calm.outcome()
    assert new_job().run(own, "s1 t2").results[2].metrics["loss"] == pytest.approx(np.log(2), abs=1e-4)
    evaluator = new_job()
    evaluator.models, evaluator.kept = calm.models, {2: {}}
    assert evaluator.run(own, "e2").evaluations[2].metrics["loss"] == calm.evaluations[2].metrics["loss"]


@pytest.mark.slow
def test_a_reference_that_is_used_before_the_loop_is_refused(preferences):
    own, new_job = preferences(lora=False, precompute_ref_log_probs=True)
    with pytest.raises(ScriptFaultError, match="precompute_ref_log_probs has used the reference"):
        new_job().run(own, "t1")


@pytest.mark.slow
def test_a_reference_that_the_script_names_stays(preferences):
    own, new_job = preferences(lora=False, has_reference=True)
    assert abs(new_job().run(own, "s1 t2 e2").results[2].metrics["loss"] - np.log(2)) > 0.01


@pytest.mark.slow
def test_completions_may_not_outlast_a_step(tmp_path):
    with pytest.raises(TrainerError, match="completions would be reused"):
        OneClientJob().run(partial(tune, "GRPO", write_base("llama", tmp_path / "base"), num_iterations=2), "t1")
