"""A stored state must not override a rate that the code has changed."""

from types import SimpleNamespace

import pytest

from fedjob_client._lifecycle.rates import check_rates, rates_in


def a_trainer(lr=0.5, gamma=0.9, dropout_rate=0.1):
    optimizer = SimpleNamespace(param_groups=[{"lr": lr, "momentum": 0.9}])
    schedule = SimpleNamespace(last_epoch=0, gamma=gamma)
    return SimpleNamespace(optimizers=[optimizer], schedule=schedule, dropout_rate=dropout_rate)


@pytest.mark.parametrize(
    ("edit", "path"), [({"lr": 0.01}, "optimizers.0.param_groups.0.lr"), ({"gamma": 0.5}, "schedule.gamma")]
)
def test_an_overridden_edit_is_refused_and_one_that_holds_is_not(edit, path):
    first, present = rates_in(a_trainer()), rates_in(a_trainer(**edit))
    with pytest.raises(ValueError, match=f"override self.{path}, which began"):
        check_rates(first, present, a_trainer())
    check_rates(first, present, a_trainer(**edit))


@pytest.mark.parametrize("first", [rates_in(a_trainer(dropout_rate=0.3)), {}], ids=["other edit", "earlier release"])
def test_a_rate_that_the_training_has_lowered_is_no_edit(first):
    check_rates(first, rates_in(a_trainer()), a_trainer(lr=0.05))
