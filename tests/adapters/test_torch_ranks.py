"""One client on several ranks, with gloo on the CPU. Tests that end a rank come last, since a new one takes seconds."""

import ipaddress
import pickle
from typing import NamedTuple

import numpy as np
import psutil
import pytest
import torch
from torch import nn

from fedjob_client.errors import Cancelled, ClientError, TrainerError, end_of_traceback, raised_by_user
from fedjob_client.torch import _stepper
from fedjob_client.torch._ranks.parts import parts_of
from fedjob_client.torch._ranks.processes import processes
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE
from tests.adapters.split_trainers import Branches, Failing, Net, Normed, OwnLoss
from tests.unit.client.builders import a_context


@pytest.fixture(scope="module", autouse=True)
def _no_rank_is_left():
    yield
    processes().close()


def trained(trainer, gpus, **settings):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(GPUS_VARIABLE, str(gpus))
        return trainer.train(trainer.init(1), TrainConfig(round=1, **{"epochs": 2, "batch_size": 6} | settings))


def flat(update):
    return np.concatenate([array.ravel() for array in update.delta.values()])


class Pair(NamedTuple):
    x: torch.Tensor
    y: torch.Tensor


def test_the_parts_of_a_named_tuple_keep_their_class_if_a_rank_can_import_it():
    class Local(Pair):
        pass

    for given, sent in ((Pair, Pair), (Local, list)):
        parts = parts_of(given(torch.ones(4), torch.ones(4)), 2, lambda batch: len(batch[0]), min_rows=1)
        assert [type(part) for part in pickle.loads(pickle.dumps(parts))] == [sent, sent]


def test_three_ranks_take_the_steps_of_a_plain_loop_and_see_each_example_once(tmp_path, monkeypatch):
    plain = Net(a_context())
    plain.load(params := plain.init(1))
    optimizer = torch.optim.SGD(plain.model.parameters(), 0.1)
    for x, y, _ in plain.make_loader("train", 7, torch.Generator().manual_seed(5)):
        optimizer.zero_grad()
        nn.functional.cross_entropy(plain.model(x), y).backward()
        optimizer.step()
    monkeypatch.setenv("SEEN_ROWS", str(tmp_path))
    update = trained(Net(a_context()), 3, epochs=1, batch_size=7, seed=5)
    for name, value in plain.model.state_dict().items():
        np.testing.assert_allclose(params[name] + update.delta[name], value, atol=1e-6)
    seen = [[line.split() for line in (tmp_path / str(rank)).read_text().splitlines()] for rank in range(3)]
    assert [[*map(len, parts)] for parts in seen] == [[3, 3, 3, 1], [2, 2, 2, 1], [2, 2, 2]]
    assert sorted(int(row) for parts in seen for part in parts for row in part) == [*range(23)]
    assert update.num_examples == 23


@pytest.mark.matrix
@pytest.mark.parametrize("kind", [Net, Branches])
@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"batch_size": 1},
        {"batch_size": 11},
        {"batch_size": 2, "gradient_accumulation": 3},
        {"batch_size": 5, "gradient_accumulation": 3},
        {"epochs": 1, "local_steps": 1},
        {"epochs": 1, "local_steps": 3, "batch_size": 5, "gradient_accumulation": 3},
        {"proximal_mu": 0.5},
        {"max_grad_norm": 0.3, "gradient_accumulation": 2},
        {"correction": {"0.bias": np.ones(8, np.float32), "rare.bias": np.ones(3, np.float32)}},
        {"optimizer": {"name": "AdamW", "parameters": {"weightDecay": 0.1}}},
        {"mixed_precision": "BFloat16"},
        {"mixed_precision": "Float16", "batch_size": 11, "gradient_accumulation": 3},
    ],
    ids=str,
)
def test_two_ranks_give_the_update_of_one_device(kind, settings):
    one, two = (trained(kind(a_context()), gpus, **settings) for gpus in (1, 2))
    tolerance = 2e-3 if "mixed_precision" in settings else 1e-5
    np.testing.assert_allclose(flat(two), flat(one), atol=tolerance)
    assert (two.num_examples, two.step_sizes) == (23, one.step_sizes)
    assert two.metrics["loss"] == pytest.approx(one.metrics["loss"], abs=tolerance)
    ties = 1 / 23 if settings.get("mixed_precision") == "BFloat16" else 0  # two logits of 8 bits may be equal
    assert two.metrics["accuracy"] == pytest.approx(one.metrics["accuracy"], abs=ties + 1e-6)
    assert kind is Net or not two.delta["never.weight"].any()


@pytest.mark.parametrize("batches", [1, 9])
def test_two_ranks_repeat_a_step_that_overflows(batches, monkeypatch):
    settings = {"epochs": 1, "gradient_accumulation": batches}
    expected = trained(Net(a_context()), 1, **settings)
    monkeypatch.setattr(_stepper, "FIRST_SCALE", 2.0**25)
    repeated = trained(Net(a_context()), 2, mixed_precision="Float16", **settings)
    np.testing.assert_allclose(flat(repeated), flat(expected), atol=2e-4)
    assert repeated.num_examples == 23


@pytest.mark.parametrize("size", [5, 11])
def test_batch_norm_gets_no_part_of_one_row_and_a_training_repeats_exactly(size):
    trainer = Normed(a_context())
    first, again = (trained(trainer, 2, batch_size=size) for _ in range(2))
    assert (first.num_examples, flat(first).tobytes()) == (23, flat(again).tobytes())
    assert first.delta["1.running_mean"].any()
    assert flat(trained(trainer, 1)).tobytes() == flat(trained(Normed(a_context()), 1)).tobytes()


@pytest.mark.parametrize("loss", ["weighted", "penalty"])
def test_an_own_mean_gives_the_update_of_one_device(loss):
    one, two = (trained(OwnLoss(a_context(loss=loss)), gpus) for gpus in (1, 2))
    np.testing.assert_allclose(flat(two), flat(one), atol=1e-5)


def test_a_trainer_that_has_not_opted_in_keeps_its_bits():
    class Released(Normed):
        splits_batches = False

    assert flat(trained(Released(a_context()), 2)).tobytes() == flat(trained(Released(a_context()), 1)).tobytes()


def test_the_ranks_listen_on_loopback_only():
    found = []

    def look(*_):
        for process in (psutil.Process(), *map(psutil.Process, processes().ids)):
            found.extend(each.laddr.ip for each in process.net_connections() if each.status == psutil.CONN_LISTEN)

    trained(Net(a_context()), 2, on_epoch=look)
    assert found
    assert all(ipaddress.ip_address(address).is_loopback for address in found)
    assert not torch.distributed.is_initialized()


def test_dicts_texts_and_single_values_are_split_by_rows():
    batch = {"x": torch.arange(3), "more": (["a", "b", "c"], np.arange(3)), "scale": torch.tensor(2)}
    _, last = parts_of(batch, 2, lambda part: len(part["x"]), min_rows=1)
    assert (last["x"].tolist(), last["more"][0], last["more"][1].tolist(), last["scale"]) == ([2], ["c"], [2], 2)


@pytest.mark.parametrize(
    ("batch", "problem"),
    [
        ([torch.ones(4, 2), torch.ones(2)], r"lengths \[2, 4\]"),
        ([torch.ones(4, 2), torch.ones(4, 2)], "count gives 2, but 4 for its parts"),
        ([torch.ones(4, 2), [1, 2, 3, 4]], "list of numbers"),
        ([torch.ones(4, 2), object()], "it has a object"),
    ],
)
def test_a_batch_without_a_row_for_each_example_is_refused(batch, problem):
    with pytest.raises(TrainerError, match=problem):
        parts_of(batch, 2, lambda part: part[0].shape[1], min_rows=1)


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        (lambda it: it.model[0].weight.register_hook(torch.neg), "a parameter has a hook"),
        (lambda it: it.model[0].register_forward_hook(lambda *_: None), "cannot be copied to another GPU"),
        (lambda it: setattr(it.model[0], "sparse", True), "sparse gradients"),
        (lambda it: setattr(it, "make_optimizer", lambda *_: torch.optim.SGD([nn.Parameter()])), "outside self.model"),
    ],
)
def test_what_the_other_ranks_would_lack_is_refused(change, problem):
    change(trainer := Net(a_context()))
    with pytest.raises(TrainerError, match=problem):
        trained(trainer, 2)


@pytest.mark.parametrize("loss", ["sum", "divided by weights", "ignored class", "pairs"])
def test_a_loss_that_is_no_mean_over_examples_is_refused(loss):
    with pytest.raises(TrainerError, match="not the mean of its parts"):
        trained(OwnLoss(a_context(loss=loss)), 2, batch_size=12)


@pytest.mark.parametrize(
    ("does", "problem", "line"),
    [
        ("raise", r"rank 1: ValueError: a bad batch \(split_trainers.py, line \d+\)", "raise ValueError"),
        ("lock", "rank 1: self.lock cannot be pickled", "self.lock.acquire()"),
    ],
)
def test_a_rank_that_raises_fails_the_training_with_its_traceback(does, problem, line):
    with pytest.raises(TrainerError, match=problem) as caught:
        trained(Failing(a_context(does=does, rank=1)), 2)
    assert line in end_of_traceback(raised_by_user(caught.value))


def test_a_rank_that_dies_is_named_and_not_the_one_that_loses_it():
    with pytest.raises(ClientError, match="rank 2: its process was killed by signal 9"):
        trained(Failing(a_context(does="die", rank=2)), 3)
    assert not processes().ids


def test_an_error_of_the_client_s_own_process_stays_as_it_is():
    with pytest.raises(ValueError, match="a bad batch"):
        trained(Failing(a_context(does="raise", rank=0)), 2)


def test_a_cancellation_ends_a_rank_that_hangs_and_the_trainer_works_on(tmp_path):
    def check_cancelled():
        if (tmp_path / "hangs").exists():
            raise Cancelled

    trainer = Failing(a_context(does="hang", rank=1, file=str(tmp_path / "hangs")))
    with pytest.raises(Cancelled):
        trained(trainer, 2, check_cancelled=check_cancelled)
    trainer.context.model.parameters["does"] = None
    np.testing.assert_allclose(flat(trained(trainer, 2)), flat(trained(Net(a_context()), 1)), atol=1e-5)
