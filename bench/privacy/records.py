"""Compare the accuracy of differential privacy for records with that of the same training in Opacus.

fedjob runs examples/81-record-privacy.yaml. Opacus trains on the same parts of the data with the same settings, and its
models are averaged in the same way. Needs the environment of ``make test-torch``.
"""

import argparse
import tempfile
import time
import warnings
from pathlib import Path
from statistics import mean
from typing import Any, Final

import torch
from opacus import PrivacyEngine  # type: ignore[import-not-found, unused-ignore]

from bench.harness.machine import describe
from bench.harness.report import Check, Row
from fedjob import Job
from fedjob_client._datasets.registry import load_dataset
from fedjob_client.data.dataset import Split
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol.config import DataConfig, PartitionConfig, PartitionScheme

EXAMPLE: Final = Path(__file__).parents[2] / "examples" / "81-record-privacy.yaml"
SITES: Final = 3
LEAST_ACCURACY: Final = 0.88
LARGEST_GAP: Final = 0.03


def main() -> int:
    """Print both accuracies; exit with 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=5, help="runs of each, with the seeds 0, 1, ...")
    torch.set_num_threads(1)
    began, ours, theirs = time.perf_counter(), [], []
    for seed in range(parser.parse_args().repeats):
        job = Job.from_yaml(EXAMPLE, f"spec.seed={seed}")
        ours.append(_with_fedjob(job))
        theirs.append(_with_opacus(job.spec))
    accuracy, epsilon = zip(*ours, strict=True)
    peer_accuracy, peer_epsilon = zip(*theirs, strict=True)
    rows = (
        Row(name="fedjob: accuracy", unit="", values=accuracy, note=f"epsilon {max(epsilon):.3f}"),
        Row(name="Opacus: accuracy", unit="", values=peer_accuracy, note=f"epsilon {max(peer_epsilon):.3f}"),
    )
    checks = (
        Check(name="fedjob's lowest accuracy", value=min(accuracy), unit="", goal=LEAST_ACCURACY, at_most=False),
        Check(name="gap of the means", value=abs(mean(accuracy) - mean(peer_accuracy)), unit="", goal=LARGEST_GAP),
    )
    print(*(f"{name}: {value}" for name, value in describe().items()), sep="\n")
    print(f"Digits, softmax, {SITES} sites, differential privacy for records ({time.perf_counter() - began:.0f} s)")
    print(*(each.line() for each in (*rows, *checks)), sep="\n")
    return int(not all(check.is_met for check in checks))


def _with_fedjob(job: Job) -> tuple[float, float]:
    """Return the last accuracy and the epsilon."""
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder:
        run = job.run(dir=Path(folder) / "run")
        status = run.status
        assert status.privacy is not None
        assert status.rounds.committed == job.spec.rounds
        return run.metrics["accuracy"], status.privacy.epsilon


def _with_opacus(spec: FederatedJobSpec) -> tuple[float, float]:
    """Return the last accuracy, and the epsilon by Opacus's own accountant."""
    assert spec.privacy is not None
    settings, training = spec.privacy.differential, spec.training
    assert settings is not None
    parts = (PartitionConfig(scheme=PartitionScheme.IID, index=at, count=SITES, seed=spec.seed) for at in range(SITES))
    splits = [load_dataset(DataConfig(name="digits", partition=part)).train for part in parts]
    model, sites = torch.nn.Linear(64, 10), []
    torch.nn.utils.vector_to_parameters(torch.zeros(650), model.parameters())  # as the built-in model starts
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # that its noise is not secret, which does not matter here
        for split in splits:
            engine, net = PrivacyEngine(accountant="rdp"), torch.nn.Linear(64, 10)
            private = engine.make_private(
                module=net,
                optimizer=torch.optim.SGD(net.parameters(), training.learning_rate),
                data_loader=torch.utils.data.DataLoader(_tensors(split), training.batch_size),
                noise_multiplier=settings.noise_multiplier,
                max_grad_norm=settings.clip_norm,
            )
            sites.append((engine, private))
        for _ in range(spec.rounds):
            trained = [_train(model, private, training.epochs) for _, private in sites]
            total = sum(len(split) * vector for split, vector in zip(splits, trained, strict=True))
            torch.nn.utils.vector_to_parameters(total / sum(map(len, splits)), model.parameters())
    x, y = _tensors(load_dataset(DataConfig(name="digits")).test).tensors
    accuracy = float((model(x).argmax(1) == y).float().mean())
    return accuracy, max(engine.get_epsilon(settings.delta) for engine, _ in sites)


def _train(start: Any, private: Any, epochs: int) -> Any:
    net, optimizer, loader = private
    with torch.no_grad():
        for own, shared in zip(net.parameters(), start.parameters(), strict=True):
            own.copy_(shared)
    for _ in range(epochs):
        for x, y in loader:
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(net(x), y).backward()
            optimizer.step()
    return torch.nn.utils.parameters_to_vector(net.parameters()).detach()


def _tensors(split: Split) -> Any:
    return torch.utils.data.TensorDataset(torch.from_numpy(split.x), torch.from_numpy(split.y))
