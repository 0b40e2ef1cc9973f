"""Our epsilons are those of dp-accounting, and our noise has the distribution of OpenDP's exact sampler."""

import json
import subprocess
from pathlib import Path

import numpy as np
import pytest
from scipy import stats

from fedjob_protocol._privacy.accountant import rdp, spent
from fedjob_protocol._privacy.noise import SecretRandom, discrete_gaussian
from tests.support.repository import ROOT

ENVIRONMENT = ".cache/references"

TRAININGS = [
    (256 / 60_000, 1.1, 14_063, 1e-5),
    (0.01, 1.0, 1000, 1e-5),
    (0.1, 3.0, 200, 1e-5),
    (1, 3.0, 36, 1e-5),
    (1, 0.1, 1, 0.1),
    (1, 1000.0, 100_000, 1e-30),
    (0.999, 2.0, 5, 1e-7),
    (0.5, 0.1, 10, 1e-5),
    (1e-5, 0.6, 1_000_000, 1e-9),
    (0.05, 40.0, 300, 1e-5),
]
SIGMAS = [0.4, 1.0, 3.7, 1000.0, 2.2 * 2**30, 2.0**54]
SAMPLES = 20_000


def ask(function, calls):
    command = [ROOT / ENVIRONMENT / "bin/python", "-P", Path(__file__).with_name("oracles.py"), function]
    done = subprocess.run(command, input=json.dumps(calls), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.fixture(scope="module")
def epsilons():
    return dict(zip(TRAININGS, ask("epsilons", TRAININGS), strict=True))


@pytest.fixture(scope="module")
def samples():
    return dict(zip(SIGMAS, map(np.array, ask("noise", [(sigma, SAMPLES) for sigma in SIGMAS])), strict=True))


@pytest.mark.parametrize("training", TRAININGS, ids=str)
def test_every_order_and_the_epsilon_are_those_of_dp_accounting(training, epsilons):
    rate, noise, steps, _ = training
    theirs = epsilons[training]
    assert [steps * each for each in rdp(rate, noise)] == pytest.approx(theirs["rdp"], rel=1e-6)
    assert spent(*training) == pytest.approx(theirs["epsilon"], rel=1e-6)


def test_the_epsilon_is_above_the_tight_one_by_a_little(epsilons):
    ratios = [spent(*training) / found["tight"] for training, found in epsilons.items() if found["tight"]]
    assert len(ratios) >= 5
    assert 1 < min(ratios) <= max(ratios) < 1.2


def p_value(ours, theirs, sigma):
    """Compare the numbers of values in bins of a quarter of sigma, or of single integers."""
    width = max(int(sigma / 4), 1)
    limit = max(int(3.5 * sigma / width), 1)
    counts = [np.bincount(np.clip(each // width, -limit, limit) + limit) for each in (ours, theirs)]
    return stats.chi2_contingency(counts).pvalue


@pytest.mark.parametrize("sigma", SIGMAS)
def test_the_noise_is_distributed_like_that_of_opendp(sigma, samples):
    """OpenDP takes no seed, so the level is one in ten million."""
    source = SecretRandom(key=bytes(32))
    assert p_value(discrete_gaussian(sigma, 10 * SAMPLES, source), samples[sigma], sigma) > 1e-7
    assert p_value(discrete_gaussian(1.1 * sigma, 10 * SAMPLES, source), samples[sigma], sigma) < 1e-7
