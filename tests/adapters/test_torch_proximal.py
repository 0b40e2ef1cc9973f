"""FedProx in every way of stepping. With the loss |w - 2|² / 2 and mu 3, the optimum from w = 0 is 0.5."""

import copy

import pytest
import torch
from torch import nn, optim

from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from tests.unit.client.builders import a_context

STEPS, RATE = 60, 0.1


def loss_of(net):
    return (net(torch.tensor([0])) - 2).square().sum() / 2


def gradient(net):
    net.zero_grad()
    loss = loss_of(net)
    loss.backward()
    return loss


def stepping(make, step):
    def loop(net, _config):
        optimizer = make(net.parameters(), RATE)
        for _ in range(STEPS):
            step(optimizer, lambda: gradient(net))

    return loop


def plain(optimizer, closure):
    closure()
    optimizer.step()


def with_closure(optimizer, closure):
    optimizer.step(closure)


class Derived(optim.SGD):
    def __init__(self, parameters, rate):
        optim.SGD([torch.zeros(1)], rate)  # from now on, PyTorch calls the hooks in both classes
        super().__init__(parameters, rate)

    def step(self, closure=None):
        self.was_called = True
        return super().step(closure)


def scaled(*, fused, unscales=False):
    def loop(net, _config):
        optimizer, scaler = optim.SGD(net.parameters(), RATE, fused=fused), torch.amp.GradScaler("cpu")
        for _ in range(STEPS):
            optimizer.zero_grad()
            scaler.scale(loss_of(net)).backward()
            if unscales:
                scaler.unscale_(optimizer)
            scaler.step(optimizer)
            scaler.update()

    return loop


def with_lightning(net, _config):
    import lightning  # noqa: PLC0415 - takes seconds

    class Module(lightning.LightningModule):
        def training_step(self, _batch):
            return loss_of(self.net)

        def configure_optimizers(self):
            return optim.SGD(self.parameters(), RATE)

    module = Module()
    module.net = net
    trainer = lightning.Trainer(max_epochs=1, accumulate_grad_batches=2, barebones=True, accelerator="cpu")
    trainer.fit(module, torch.utils.data.DataLoader(range(2 * STEPS)))


def by_hand(net, config):
    for _ in range(STEPS):
        gradient(net)
        net.weight.data -= RATE * (net.weight.grad + config.proximal_mu * net.weight.data)


def trained(loop, *, sparse=False, frozen=False, own_term=None):
    class Mine(TorchTrainer):
        adds_proximal_term = own_term

        def make_model(self):
            return nn.Embedding.from_pretrained(torch.zeros(1, 1), freeze=frozen, sparse=sparse)

        def fit(self, config):
            loop(self.model.requires_grad_(True), config)
            return 1, {}

    trainer = Mine(a_context())
    return trainer.train(trainer.init(0), TrainConfig(round=1, proximal_mu=3)).delta["weight"].item()


LOOPS = {
    "plain": stepping(optim.SGD, plain),
    "closure": stepping(optim.SGD, with_closure),
    "named closure": stepping(optim.SGD, lambda optimizer, closure: optimizer.step(closure=closure)),
    "LBFGS": stepping(lambda weights, _: optim.LBFGS(weights, line_search_fn="strong_wolfe"), with_closure),
    "derived": stepping(Derived, plain),
    "derived with closure": stepping(Derived, with_closure),
    "scaler": scaled(fused=False),
    "scaler, fused": scaled(fused=True),
    "scaler, fused, unscaled": scaled(fused=True, unscales=True),
    "Lightning": with_lightning,
    "by hand": by_hand,
}


@pytest.mark.filterwarnings("ignore:::lightning")
@pytest.mark.parametrize("name", LOOPS)
def test_a_loop_reaches_the_proximal_optimum(name):
    assert trained(LOOPS[name]) == pytest.approx(0.5, abs=1e-5)


@pytest.mark.parametrize("option", ["sparse", "frozen"])
def test_sparse_gradients_and_thawed_weights_get_the_term(option):
    assert trained(LOOPS["plain"], **{option: True}) == pytest.approx(0.5, abs=1e-5)


def test_a_weight_that_a_batch_does_not_use_is_pulled_back():
    def loop(net, _config):
        optimizer = optim.SGD(net.parameters(), RATE)
        plain(optimizer, lambda: gradient(net))
        plain(optimizer, net.zero_grad)

    assert trained(loop) == pytest.approx(0.2 * (1 - RATE * 3))


def test_a_loop_that_nothing_adds_the_term_to_is_refused():
    def on_a_copy(net, config):
        other = copy.deepcopy(net)
        LOOPS["plain"](other, config)
        net.load_state_dict(other.state_dict())

    with pytest.raises(TrainerError, match="FedProx, but no optimizer"):
        trained(on_a_copy)


def test_a_loop_with_its_own_term_is_refused_until_it_says_so():
    def loop(net, config):
        def step(optimizer, closure):
            closure()
            net.weight.grad += config.proximal_mu * net.weight.detach()
            optimizer.step()

        stepping(optim.SGD, step)(net, config)

    assert trained(loop, own_term=True) == pytest.approx(0.5, abs=1e-5)
    with pytest.raises(TrainerError, match=r"may count twice.*adds_proximal_term"):
        trained(loop)


def test_a_loop_that_only_logs_mu_gets_the_term_once():
    def loop(net, config):
        assert config.proximal_mu == 3
        LOOPS["plain"](net, config)

    assert trained(loop, own_term=False) == pytest.approx(0.5, abs=1e-5)


def test_a_loop_that_adds_the_correction_again_is_refused():
    class Mine(TorchTrainer):
        def make_model(self):
            return nn.Embedding.from_pretrained(torch.zeros(1, 1), freeze=False)

        def fit(self, config):
            gradient(self.model)
            self.model.weight.grad += torch.as_tensor(config.correction.get("weight", 0))
            optim.SGD(self.model.parameters(), RATE).step()
            return 1, {}

    trainer = Mine(a_context())
    params = trainer.init(0)
    with pytest.raises(TrainerError, match=r"reads config\.correction"):
        trainer.train(params, TrainConfig(round=1, correction={"weight": params["weight"] + 1}))
