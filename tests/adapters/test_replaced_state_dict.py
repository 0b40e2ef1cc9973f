"""A script that changes its model's ``state_dict`` trains all its weights, or is told of that method."""

from functools import partial

import pytest
import torch
from safetensors.numpy import load_file

from fedjob_client import script
from fedjob_client.errors import TrainerError
from tests.adapters.driven_scripts import OneClientJob

peft = pytest.importorskip("peft")


def tune(change=None, *, lora=True):
    torch.manual_seed(0)
    model = torch.nn.Sequential(torch.nn.Linear(3, 3), torch.nn.Tanh(), torch.nn.Linear(3, 1))
    if lora:
        model = peft.get_peft_model(model, peft.LoraConfig(r=1, target_modules=["2"]))
    if change:
        change(model)
    optimizer = torch.optim.Adam(model.parameters(), 0.1)
    for epoch in script.rounds(model, keep=[optimizer]):
        optimizer.zero_grad()
        model(torch.eye(3)).sum().backward()
        optimizer.step()
        epoch.report(3, {"saved": len(model.state_dict())})


def only_the_adapter(model):
    model.state_dict = partial(lambda own, *_, **__: peft.get_peft_model_state_dict(model, own()), model.state_dict)


def test_a_replaced_method_changes_neither_the_model_nor_its_export(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    own = partial(tune, only_the_adapter)
    job = OneClientJob().run(own, "t1").run(own, "t2 x2")
    assert job.outcome()[0] == OneClientJob().run(tune, "t1 t2").outcome()[0]
    assert job.results[2].metrics == {"saved": 2}
    assert load_file("exported/adapter_model.safetensors").keys() == job.models[2].keys()


@pytest.mark.parametrize("lora", [True, False])
def test_a_hook_that_hides_trained_weights_is_named(lora):
    def hide(model):
        model.register_state_dict_post_hook(lambda _, state, *__: state.popitem() and None)

    with pytest.raises(TrainerError, match=r"state_dict.* lacks the trainable .*2\."):
        OneClientJob().run(partial(tune, hide, lora=lora), "t1")
