"""Clients of a `TorchTrainer` that train together: against the real loop, and in any company."""

from dataclasses import replace
from typing import NamedTuple

import numpy as np
import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, RandomSampler, TensorDataset

from fedjob_client._vectorize.torch import batches, group, wide
from fedjob_client._vectorize.torch.recording import Library
from tests.adapters.vectorized_zoo import SIZES, ZOO, Host, around, with_model

CLIENTS = range(len(SIZES))


def sgd(**parameters):
    return {"optimizer": {"name": "SGD", "parameters": parameters}}


SETTINGS = {
    "momentum": sgd(momentum=0.9, weightDecay=0.1),
    "dampening": sgd(momentum=0.5, dampening=0.3),
    "nesterov": sgd(momentum=0.5, nesterov=1),
    "adam": {"optimizer": {"name": "Adam", "parameters": {"weightDecay": 0.1, "beta1": 0.8, "epsilon": 1e-4}}},
    "adamw": {"optimizer": {"name": "AdamW", "parameters": {"epsilon": 1e-4}}},
    "fedprox": {"proximal_mu": 2.0},
    "steps": {"local_steps": 4},
    "accumulation": {"gradient_accumulation": 2, **sgd(momentum=0.9, weightDecay=0.1)},
    "accumulated steps": {"gradient_accumulation": 3, "local_steps": 3, "proximal_mu": 1.0},
    "clipping": {"max_grad_norm": 1.0},
    "accumulated clipping": {"max_grad_norm": 0.2, "gradient_accumulation": 2, "proximal_mu": 1.0, "correction": {}},
    "correction": {"correction": {}, **sgd(momentum=0.5)},
}


def assert_like_the_loop(host, clients=CLIENTS):
    found = host.together(clients)
    for index, expected in host.in_turn(clients).items():
        assert found[index].num_examples == expected.num_examples
        if not expected.num_examples:
            continue
        assert found[index].metrics == pytest.approx(expected.metrics, rel=1e-4, abs=1e-5)
        assert found[index].step_sizes == expected.step_sizes
        assert found[index].delta.keys() == expected.delta.keys()
        assert any(array.any() for array in expected.delta.values())
        for name, array in expected.delta.items():
            assert found[index].delta[name].dtype == np.float32
            np.testing.assert_allclose(found[index].delta[name], array, rtol=1e-3, atol=2e-5, err_msg=f"{index} {name}")
    return found


def bits(update):
    return [array.tobytes() for array in update.delta.values()], update.metrics


def assert_independent(host, found):
    """Train the clients again in other places of a full group, and one of them alone."""
    crowd = host.together([*range(len(SIZES), 32), *reversed(CLIENTS)])
    for index, update in found.items():
        assert bits(crowd[index]) == bits(update)
    assert bits(host.together([3])[3]) == bits(found[3])


@pytest.mark.parametrize("model", ZOO)
def test_a_model_trains_as_in_the_loop_with_the_same_bits_in_any_company(model):
    host = Host(ZOO[model])
    assert_independent(host, assert_like_the_loop(host))


@pytest.mark.matrix
@pytest.mark.parametrize("model", ["tied", "batch norm"])
@pytest.mark.parametrize("settings", SETTINGS)
def test_a_setting_trains_as_in_the_loop_with_the_same_bits_in_any_company(settings, model):
    host = Host(ZOO[model], **SETTINGS[settings])
    assert_independent(host, assert_like_the_loop(host))


@pytest.mark.parametrize("model", ["dense", "layer norm and dropout", "dicts"])
@pytest.mark.parametrize("settings", [{}, SETTINGS["accumulation"]], ids=["plain", "accumulation"])
def test_a_large_model_trains_one_client_at_a_time(model, settings, monkeypatch):
    monkeypatch.setattr(group, "ON_CPU", replace(group.ON_CPU, weights=10))
    host = Host(ZOO[model], **settings)
    assert host.group().width == 1
    assert_like_the_loop(host, [1, 2, 3])


@pytest.mark.parametrize("model", ["layer norm and dropout", "dicts"])
def test_a_client_with_many_rows_trains_in_its_turn_and_leaves_only_its_result(model, monkeypatch):
    monkeypatch.setattr(group, "ON_CPU", replace(group.ON_CPU, lane_bytes=7 * group.STEP_BYTES))
    monkeypatch.setattr(batches, "GATHERED_BYTES", 400)
    host = Host(ZOO[model])
    few, many = (host.group().lane(host.trainer(index), host.config(index)) for index in (5, 3))
    assert (len(few.pending), len(many.pending)) == (4, 0)
    found = assert_like_the_loop(host, [5, 3, 2])
    assert [bits(update) for update in host.together([2, 3, 5]).values()][::-1] == list(map(bits, found.values()))


def test_clients_share_recordings_and_dense_operations_run_for_all_at_once(monkeypatch):
    host = Host(ZOO["class weights"])
    host.together([0])
    monkeypatch.setattr(Library, "record", lambda *_: pytest.fail("recorded again"))
    lanes = [host.group().lane(host.trainer(index), host.config(index)) for index in (0, 5)]
    (program,) = {step.program for lane in lanes for step in lane.pending}
    assert all(getattr(wide.rule_for(call), "func", None) is not wide.one_by_one for call in program.calls)


def test_a_later_round_has_another_model_in_another_order_and_another_rate():
    host = Host(ZOO["dense"])
    first = host.together([0])[0]
    host.params = {name: array + first.delta[name] for name, array in reversed(host.params.items())}
    host.settings["learning_rate"] = 0.02
    assert_like_the_loop(host, [0, 1])


def test_a_rule_whose_bits_depend_on_the_place_is_not_used(monkeypatch):
    def uneven(first, second):
        product = torch.bmm(first, second)
        product[-1] = product[-1].nextafter(torch.tensor(torch.inf))
        return product

    monkeypatch.setattr(wide, "_chosen", {})
    monkeypatch.setitem(wide._RULES, torch.ops.aten.mm.default, lambda _: uneven)
    host = Host(ZOO["dense"])
    assert_independent(host, host.together(CLIENTS))


def test_every_operation_can_run_for_one_client_after_the_other(monkeypatch):
    monkeypatch.setattr(wide, "_chosen", {})
    monkeypatch.setattr(wide, "_is_same_in_all_lanes", lambda *_: False)
    assert_like_the_loop(Host(ZOO["batch norm"], epochs=1), [0, 5])


@pytest.mark.parametrize(("inputs", "hidden", "batch"), [(1, 1, 2), (3, 33, 1), (7, 129, 3), (65, 17, 7), (7, 255, 5)])
def test_odd_sizes_and_threads_leave_the_bits_independent(inputs, hidden, batch):
    def make():
        layers = nn.Linear(inputs, hidden), nn.GELU(), nn.Linear(hidden, 1), nn.Sigmoid(), nn.Linear(1, 3), nn.ELU()
        return nn.Sequential(*layers)

    host = Host(with_model(make, shape=(inputs,)), threads=3, batch_size=batch, local_steps=2, **SETTINGS["adamw"])
    assert_independent(host, host.together(CLIENTS))
    assert torch.get_num_threads() == 3
    torch.set_num_threads(1)


@pytest.mark.parametrize(
    "options",
    [
        lambda _, generator: {"shuffle": True, "generator": generator, "drop_last": True},
        lambda *_: {},
        lambda *_: {"shuffle": True},
        lambda *_: {"shuffle": True, "generator": torch.default_generator},
        lambda rows, generator: {"sampler": RandomSampler(rows, num_samples=31, generator=generator)},
        lambda rows, generator: {"sampler": RandomSampler(rows, replacement=True, generator=generator)},
    ],
    ids=["drop last", "in order", "without a generator", "global generator", "more rows", "with replacement"],
)
def test_each_way_to_shuffle_gives_the_loop_s_batches_and_masks(options):
    class Shuffled(ZOO["layer norm and dropout"]):
        def make_loader(self, split, batch_size, generator=None):
            rows = TensorDataset(*self.examples())
            return DataLoader(rows, batch_size, **options(rows, generator))

    assert_like_the_loop(Host(Shuffled, local_steps=7), [1, 4])


def test_lanes_can_be_trained_again():
    class Noisy(nn.Linear):
        def forward(self, x):
            return super().forward(x + torch.rand_like(x).mul_(torch.tensor(0.5).add_(1)))

    host = Host(with_model(lambda: Noisy(7, 3)))
    together = host.group()
    lanes = [together.lane(host.trainer(1), host.config(1))]
    first, second = together.train(lanes), together.train(lanes)
    np.testing.assert_equal((first.deltas, first.epochs), (second.deltas, second.epochs))


def test_each_epoch_has_the_loop_s_metrics():
    seen = []
    host = Host(ZOO["dense"], epochs=3, on_epoch=lambda _, metrics: seen.append(pytest.approx(metrics, rel=1e-5)))
    host.in_turn([1])
    together = host.group()
    assert together.train([together.lane(host.trainer(1), host.config(1))]).epochs == [seen]


def test_the_dropout_of_a_gpu_has_the_loop_s_masks():
    class Fused(nn.Module):
        def forward(self, x):
            return torch.native_dropout(x, 0.3, train=True)[0]

    assert_like_the_loop(Host(around(Fused)), [0, 1])


@pytest.mark.parametrize("settings", [{}, SETTINGS["correction"], SETTINGS["adam"] | {"gradient_accumulation": 2}])
def test_new_tensors_are_on_the_trainer_s_device(settings, monkeypatch):
    """A tensor that is created without a device lands on ``meta`` here, as it would on the CPU beside a GPU."""
    monkeypatch.setattr(wide, "_chosen", {})
    host = Host(ZOO["batch norm"], **settings)
    expected, together = host.together([0, 1]), host.group()
    lanes = [together.lane(host.trainer(index), host.config(index)) for index in expected]
    wide._chosen.clear()
    lanes[0].pending[0].program.replays.clear()
    with torch.device("meta"):
        found = together.train(lanes)
    for name, array in found.deltas.items():
        np.testing.assert_array_equal(array, [update.delta[name] for update in expected.values()])


class Pair(NamedTuple):
    x: torch.Tensor
    y: torch.Tensor


class Named(ZOO["dense"]):
    def make_loader(self, split, batch_size, generator=None):
        return [Pair(*batch) for batch in super().make_loader(split, batch_size, generator)]

    def forward(self, batch):
        return self.model(batch.x), batch.y


def test_a_named_tuple_keeps_its_fields():
    assert_like_the_loop(Host(Named), [0, 1])
