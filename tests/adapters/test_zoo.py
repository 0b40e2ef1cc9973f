"""Each architecture, through a whole job and the lines that it prints, against a plain federated loop."""

import shlex
import shutil
import textwrap

import pytest
import torch
from torch.nn.functional import cross_entropy

from fedjob_protocol._numerics.seeds import training_seed
from tests.adapters import zoo
from tests.support.runs import Folder, fedjob, manifest, write_manifest

RATE, SEED = 0.05, 4


def plain_federation(kind):
    server = kind.net()
    for number in (1, 2):
        states = []
        for client in range(len(zoo.EXAMPLES)):
            net = kind.net().train()
            net.load_state_dict(server.state_dict())
            torch.manual_seed(training_seed(seed=SEED, round_number=number, index=client))
            optimizer = torch.optim.SGD(net.parameters(), RATE)
            for x, y in kind.batches(client, "train"):
                optimizer.zero_grad()
                cross_entropy(kind.scores(net, x).float(), y).backward()
                optimizer.step()
            states.append(net.state_dict())
        server.load_state_dict({name: mean([state[name] for state in states]) for name in states[0]})
    return server


def mean(values):
    wide = torch.promote_types(values[0].dtype, torch.float64)
    found = sum(count * value.to(wide) for count, value in zip(zoo.EXAMPLES, values, strict=True)) / sum(zoo.EXAMPLES)
    return found if values[0].is_floating_point() or values[0].is_complex() else found.round()


def weights(net):
    return {name: value for name, value in net.state_dict().items() if not name.endswith("num_batches_tracked")}


@pytest.mark.slow
@pytest.mark.parametrize("name", zoo.ZOO)
def test_the_pulled_model_is_that_of_a_plain_loop_and_the_one_that_was_evaluated(name, tmp_path, monkeypatch):
    kind = zoo.ZOO[name]
    shutil.copy(zoo.__file__, tmp_path)
    job = manifest(
        "zoo",
        rounds=2,
        seed=SEED,
        model={"name": name},
        data={"name": "own"},
        training={"learningRate": RATE},
        evaluation={"modes": ["Clients"]},
        clientGroups=[{"name": "sites", "replicas": 2, "trainer": "zoo:Trainer"}],
    )
    done = fedjob("run", write_manifest(tmp_path, job), "--dir", "run", cwd=tmp_path, timeout=270)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "warning" not in done.stdout

    commands, _, code = done.stdout.partition("then in PyTorch, with your module as net:\n")
    assert fedjob(*shlex.split(commands.splitlines()[-1])[1:], cwd=tmp_path).returncode == 0
    monkeypatch.chdir(tmp_path)
    torch.set_num_threads(1)
    net = kind.net()
    exec(textwrap.dedent(code), {"torch": torch, "net": net})

    expected, limits = weights(plain_federation(kind)), {"atol": kind.tolerance, "rtol": kind.tolerance}
    torch.testing.assert_close(weights(net), expected, **limits)
    with pytest.raises(AssertionError):  # the training has moved more than the tolerance
        torch.testing.assert_close(weights(kind.net()), expected, **limits)
    with torch.no_grad():
        held_out = kind.batches(0, "test") + kind.batches(1, "test")
        losses = [cross_entropy(kind.scores(net.eval(), x).float(), y).item() for x, y in held_out]
    assert Folder(tmp_path / "run").rounds()[-1].metrics["loss"] == pytest.approx(sum(losses) / len(losses), rel=1e-6)
