"""PyTorch's generators and optimizers in a trainer class whose training goes on."""

from types import SimpleNamespace

import torch

from fedjob_client._lifecycle.rates import rates_in
from fedjob_client._lifecycle.reseeding import reseeded


def test_reseeding_changes_the_batches_but_not_the_seed_that_shows_a_trainers_own_choice():
    def orders(job_seed):
        torch.manual_seed(5)
        trainer = SimpleNamespace(order=torch.Generator().manual_seed(6), unused=torch.Generator().manual_seed(7))
        with reseeded(trainer, job_seed):
            assert torch.initial_seed() == 5
            drawn = [torch.randperm(30, generator=generator).tolist() for generator in (None, trainer.order)]
        assert torch.equal(trainer.unused.get_state(), torch.Generator().manual_seed(7).get_state())
        return drawn

    assert orders(1) == orders(1)
    assert all(one != other for one, other in zip(orders(1), orders(2), strict=True))


def test_reseeding_reaches_the_generator_of_a_loader():
    def order(job_seed):
        generator = torch.Generator().manual_seed(6)
        loader = torch.utils.data.DataLoader(range(30), batch_size=30, shuffle=True, generator=generator)
        with reseeded(SimpleNamespace(loader=loader), job_seed):
            return next(iter(loader)).tolist()

    assert order(1) == order(1) != order(2)


def test_the_rates_of_an_optimizer_and_its_schedule_are_found():
    optimizer = torch.optim.Adam(torch.nn.Linear(2, 1).parameters(), lr=0.02)
    rates = rates_in(SimpleNamespace(optimizer=optimizer, schedule=torch.optim.lr_scheduler.StepLR(optimizer, 7)))
    assert (rates["self.optimizer.param_groups.0.lr"], rates["self.schedule.step_size"]) == (0.02, 7)
