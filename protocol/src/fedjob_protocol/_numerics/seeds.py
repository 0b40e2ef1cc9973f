"""The seeds that follow from a job's seed. They depend on neither the process nor the attempt."""

from hashlib import sha256

SEED_BITS = 63
"""Seeds fit into a signed 64-bit integer."""


def training_seed(*, seed: int, round_number: int, index: int) -> int:
    """Return the seed of a client's training in a round; the same in every attempt."""
    return _seed("train", seed, round_number, index)


def continued_seed(*, seed: int, digest: str) -> int:
    """Return the seed of the rounds of a job that starts from a given model, so that it repeats no earlier job."""
    return _seed("continue", seed, digest)


def pass_seed(*, seed: int, number: int) -> int:
    """Return the seed of the order of a pass over the data that takes several rounds."""
    return _seed("pass", seed, number)


def evaluation_seed(*, seed: int, round_number: int, index: int) -> int:
    """Return the seed with which a client's script evaluates the model of a round."""
    return _seed("evaluate", seed, round_number, index)


def init_seed(*, seed: int) -> int:
    """Return the seed of the initial model; the same for every client that creates it."""
    return _seed("init", seed)


def _digest(*parts: str | int) -> bytes:
    return sha256("/".join(str(part) for part in parts).encode()).digest()


def _seed(*parts: str | int) -> int:
    """Return the first `SEED_BITS` bits of the digest of some parts."""
    return int.from_bytes(_digest(*parts)[:8], "big") >> (64 - SEED_BITS)
