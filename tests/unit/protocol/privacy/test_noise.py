"""Secret random numbers and discrete Gaussian noise. tests/references compares the noise with OpenDP's."""

import math
import subprocess
import sys

import numpy as np
import pytest
from scipy import stats

from fedjob_protocol._numerics.clipping import clipping, fold_scaled
from fedjob_protocol._privacy.noise import SecretRandom, _survivors, discrete_gaussian, grid_sensitivity


def seeded():
    return SecretRandom(key=bytes(32))


def test_the_stream_is_aes_256_of_a_counter():
    """The first block is AES-256 of zeros under the key of zeros."""
    source = seeded()
    assert (source.words(1).tobytes() + source.words(1).tobytes()).hex() == "dc95c078a2408989ad48a21492842087"


def test_no_seed_repeats_the_noise():
    def draw():
        np.random.seed(0)  # noqa: NPY002 - as the adapters do
        return discrete_gaussian(1e9, 4).tolist()

    assert draw() != draw()


@pytest.mark.skipif(sys.platform == "win32", reason="needs fork")
def test_a_forked_process_draws_other_numbers():
    code = """
import os
from fedjob_protocol._privacy.noise import SecretRandom
source = SecretRandom()
if os.fork():
    os.wait()
print(source.words(1)[0])
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert len(set(done.stdout.split())) == 2


def test_uniform_numbers_are_uniform():
    assert stats.kstest(seeded().uniform(100_000), "uniform").pvalue > 0.001


@pytest.mark.parametrize("sigma", [0.3, 0.9, 1, 1.5, 1.99, 2, 7.3, 40])
def test_each_integer_has_its_probability(sigma):
    count, reach = 400_000, math.ceil(10 * sigma)
    points, limit = np.arange(-reach, reach + 1), int(4 * sigma)
    expected = np.bincount(np.clip(points, -limit, limit) + limit, np.exp(-(points**2) / (2 * sigma**2)))
    found = np.bincount(np.clip(discrete_gaussian(sigma, count, seeded()), -limit, limit) + limit)
    assert stats.chisquare(found, expected * count / expected.sum()).pvalue > 0.001


@pytest.mark.parametrize("sigma", [2.2 * 2**30, 2.0**54 - 2, 2.0**54, 2.0**56])
def test_large_noise_is_normal_and_independent_and_has_random_low_bits(sigma):
    noise = discrete_gaussian(sigma, 200_000, seeded())
    assert stats.kstest(noise / sigma, "norm").pvalue > 0.001
    assert stats.pearsonr(noise[1:] / sigma, noise[:-1] / sigma).pvalue > 0.001
    for shift in range(0, int(math.log2(sigma)) - 12, 4):
        assert stats.chisquare(np.bincount((abs(noise) >> shift) & 15, minlength=16)).pvalue > 0.0001


def test_single_draws_have_the_same_distribution():
    source = seeded()
    assert stats.kstest([discrete_gaussian(1e6, 1, source)[0] / 1e6 for _ in range(2000)], "norm").pvalue > 0.001


@pytest.mark.parametrize("exponent", [0.5, 1, 3.7, 8.2])
def test_a_chain_of_trials_accepts_with_the_whole_probability(exponent):
    count = 1_000_000
    passed = int(_survivors(np.full(count, exponent, np.float64), seeded()).sum())
    assert stats.binomtest(passed, count, math.exp(-exponent)).pvalue > 0.001


@pytest.mark.parametrize("count", [0, 1, 7, 16_385])
def test_there_are_as_many_values_as_asked_for(count):
    noise = discrete_gaussian(3, count)
    assert (noise.shape, noise.dtype) == ((count,), np.int64)


@pytest.mark.parametrize("sigma", [0, -1, math.nan, math.inf, 2.0**57])
def test_a_sigma_without_noise_or_beyond_64_bits_is_refused(sigma):
    with pytest.raises(ValueError, match="sigma is"):
        discrete_gaussian(sigma, 1)


@pytest.mark.parametrize(("clip_norm", "elements"), [(1e4, 3), (1.0, 6), (1e-6, 2080), (1e-6, 400_000)])
def test_the_sensitivity_covers_an_update_that_rounding_has_lengthened(clip_norm, elements):
    update, pieces = np.full(elements, 3e38, np.float32), []
    fold_scaled(lambda _, piece: pieces.append(piece), 0, update, clipping([update], clip_norm)[0])
    norm = np.linalg.norm(np.rint(np.concatenate(pieces).astype(np.float64) * 2**30))
    assert clip_norm * 2**30 < norm <= grid_sensitivity(clip_norm, 30, elements)
