"""Secret random numbers, and discrete Gaussian noise on the grid of the fixed-point sums.

Noise in floating point would leak the value through its low bits; a sum of integers does not.

For differential privacy, a client adds this noise to its clipped gradients, or the aggregator to the sum of the clipped
updates. The *grid* is the multiples of 2^-scaleBits, in which those sums count. So sigma is in steps of the grid: the
job's noise multiplier times `grid_sensitivity`.
"""

import math
import os
import threading
from typing import Final

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes

MAX_SIGMA: Final = 2.0**56
NORM_SLACK: Final = 2.0**-16
"""Share by which a vector that was clipped in float32 may exceed its norm."""
_BLOCK: Final = 1 << 14
"""Candidates drawn at a time, so that the temporaries stay in the cache."""
_LOG_2: Final = math.log(2)


class SecretRandom:
    """Random numbers from AES-256-CTR with a key from the operating system. No seed of a job affects them.

    Threads may share it, and a forked process gets a new key. Only tests pass a ``key``.
    """

    def __init__(self, *, key: bytes | None = None) -> None:
        self._start(key)

    def _start(self, key: bytes | None) -> None:
        self._stream: CipherContext = Cipher(algorithms.AES256(key or os.urandom(32)), modes.CTR(bytes(16))).encryptor()
        self._lock = threading.Lock()
        self._process = os.getpid()

    def words(self, count: int) -> npt.NDArray[np.uint64]:
        """Return read-only integers with 64 random bits."""
        is_forked = self._process != os.getpid()
        if is_forked:
            self._start(key=None)
        with self._lock:
            return np.frombuffer(self._stream.update(bytes(8 * count)), dtype=np.uint64)

    def uniform(self, count: int) -> npt.NDArray[np.float64]:
        """Return multiples of 2^-53 that are at least 0 and below 1."""
        top_53_bits = self.words(count) >> 11  # as many as a float64 holds
        return np.multiply(top_53_bits.view(np.int64), 2.0**-53, dtype=np.float64)


def grid_sensitivity(clip_norm: float, scale_bits: int, elements: int) -> float:
    """Return the largest norm by which one clipped contribution moves a sum on the grid, in steps of the grid.

    Rounding adds at most one step per element, whether each contribution is rounded or only their sum.
    """
    return math.ldexp(clip_norm, scale_bits) * (1 + NORM_SLACK) + math.sqrt(elements)


def discrete_gaussian(sigma: float, count: int, source: SecretRandom | None = None) -> npt.NDArray[np.int64]:
    """Return integers x with probability proportional to exp(-x² / 2 sigma²).

    Candidates are made of random bits alone, and about half are accepted. Only the probability of acceptance is
    computed in float64, so that of each integer has a relative error below 1e-12. The time depends on the values.
    They are less than 64 times max(sigma, 1), and the tails that are cut off weigh less than 1e-200.
    """
    if not 2.0**-64 <= sigma <= MAX_SIGMA:
        raise ValueError(f"sigma is {sigma}, but must be from 2^-64 to 2^56")
    source = source or SecretRandom()
    noise = np.empty(count, dtype=np.int64)
    filled = 0
    while filled < count:
        missing = count - filled
        candidates = min(missing * 9 // 4 + 32, _BLOCK)  # about half are accepted
        accepted = _draw(sigma, candidates, source)[:missing]
        noise[filled : filled + accepted.size] = accepted
        filled += accepted.size
    return noise


def _draw(sigma: float, candidates: int, source: SecretRandom) -> npt.NDArray[np.int64]:
    """Return the accepted ones of some candidates.

    Magnitudes are cut into bands whose width is a power of two near sigma. A candidate is in band b with probability
    2^-(b + 1), and uniform within it. So it is accepted in proportion to 2^b exp(-x² / 2 sigma²). With sigma = 5,
    half of the candidates have the magnitudes 0 to 3, a quarter 4 to 7, and so on.
    """
    _, sigma_exponent = math.frexp(sigma)
    width_bits = max(sigma_exponent - 1, 0)  # the width is the largest power of two up to sigma, and at least 1
    # The width is above sigma / 2, so that proportion is largest at the start of one of the first four bands.
    log_peak = max(band * _LOG_2 - ((band << width_bits) / sigma) ** 2 / 2 for band in range(4))
    coins, offsets = source.words(2 * candidates).reshape(2, candidates)
    bands = (np.bitwise_count(coins ^ (coins - 1)) - 1).astype(np.int64)  # the number of trailing zeros
    signed = offsets.view(np.int64)
    within_band = signed & ((1 << width_bits) - 1)
    magnitudes = (bands << width_bits) | within_band
    signs = (signed >> 63) | 1  # -1 or 1, from the top bit
    exponents = np.square(magnitudes / sigma) / 2 - bands * _LOG_2 + log_peak
    kept = _survivors(exponents, source)
    # With both signs, zero would come twice as often as it should.
    kept &= (magnitudes != 0) | (signs > 0)
    return np.compress(kept, magnitudes * signs)


def _survivors(exponents: npt.NDArray[np.float64], source: SecretRandom) -> npt.NDArray[np.bool_]:
    """Return True with probability exp(-exponent), for each exponent.

    A uniform number has only 53 bits, so one trial would distort tiny probabilities. Instead, a candidate with the
    exponent 2.5 has to pass three trials, with exp(-1), exp(-1) and exp(-0.5).
    """
    passed = source.uniform(exponents.size) < np.exp(-np.minimum(exponents, 1))
    undecided = np.flatnonzero(passed & (exponents > 1))
    if undecided.size:
        passed[undecided] = _survivors(exponents[undecided] - 1, source)
    return passed
