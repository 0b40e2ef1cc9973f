"""The masks of secure sums, and their use on statistics: integers modulo 2^256. Needs no NumPy.

A party adds a mask of its own, and one for each peer, which that peer subtracts. A mask is the AES-256-CTR stream of
its key, as little-endian integers. Every input ends with a zero, which shows whether the masks have cancelled.

For example, modulo 100, let the pairs AB, AC and BC share the masks 40, 75 and 12:

    party   input   self mask   pair masks   sends
    A       3       + 20        + 40 + 75    38
    B       5       + 61        - 40 + 12    38
    C       1       + 33        - 75 - 12    47

The total is 23. Once all inputs have arrived, the parties reveal the *seeds* of their self masks, and 23 - (20 + 61 +
33) is 9, the sum of the inputs. *Wide* vectors have 256 bits for each value, while updates of a model have 64.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes

from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._privacy.identities import derived
from fedjob_protocol._privacy.secure_api import Ready, roster_digest

WIDE_BYTES: Final = 32
_MODULUS: Final = 1 << (8 * WIDE_BYTES)


class MasksError(FedJobError):
    """The masks have not cancelled, so the total is meaningless."""

    def __init__(self) -> None:
        super().__init__("the masks do not cancel: a party has sent a wrong input or seed, or had another roster")


@dataclass(frozen=True, slots=True, kw_only=True)
class Masks:
    """The keys of the masks to add to a vector, and of those to subtract from it."""

    added: tuple[bytes, ...] = field(default=(), repr=False)
    subtracted: tuple[bytes, ...] = field(default=(), repr=False)


def party_masks(party: int, key: X25519PrivateKey, seed: bytes, roster: Sequence[Ready]) -> Masks:
    """Return the masks of a party. Raises `ValueError` if a peer's key would give a known secret."""
    digest = roster_digest(roster)

    def pair_key(peer: Ready) -> bytes:
        secret = key.exchange(X25519PublicKey.from_public_bytes(bytes.fromhex(peer.key)))
        lower, higher = sorted((party, peer.party))
        return derived(secret, f"mask/{digest}/{lower}/{higher}")

    return Masks(
        added=(seed, *(pair_key(peer) for peer in roster if peer.party > party)),
        subtracted=tuple(pair_key(peer) for peer in roster if peer.party < party),
    )


def removal(seeds: Iterable[str]) -> Masks:
    """Return the masks that remove the self masks from a sum."""
    return Masks(subtracted=tuple(map(bytes.fromhex, seeds)))


def keystream(key: bytes, frame: int = 0) -> CipherContext:
    """Return the cipher whose output for zeros is a mask. A key makes one mask for each frame, 2^64 counts apart."""
    return Cipher(algorithms.AES256(key), modes.CTR((frame << 64).to_bytes(16))).encryptor()


def wide_bytes(values: Iterable[int]) -> bytes:
    """Encode integers modulo 2^256."""
    return b"".join((value % _MODULUS).to_bytes(WIDE_BYTES, "little") for value in values)


def wide_values(data: bytes) -> list[int]:
    """Decode `wide_bytes` to signed integers."""
    begins = range(0, len(data), WIDE_BYTES)
    return [int.from_bytes(data[begin : begin + WIDE_BYTES], "little", signed=True) for begin in begins]


def wide_sum(first: bytes, second: bytes, sign: int = 1) -> bytes:
    """Add two encoded vectors of the same length, or subtract the second."""
    return _wide_total(first, [(sign, second)])


def with_wide_masks(data: bytes, masks: Masks) -> bytes:
    """Apply masks to an encoded vector."""
    zeros = bytes(len(data))
    signed_keys = [(1, key) for key in masks.added] + [(-1, key) for key in masks.subtracted]
    signed_masks = ((sign, keystream(key).update(zeros)) for sign, key in signed_keys)  # one in memory at a time
    return _wide_total(data, signed_masks)


def _wide_total(first: bytes, others: Iterable[tuple[int, bytes]]) -> bytes:
    """Add encoded vectors with signs. Raises `ValueError` if their lengths differ.

    A vector is one long integer. The top bit of each value is set aside, so that no carry reaches the next value.
    """
    count = -(-len(first) // WIDE_BYTES)  # rounded up
    top_bit = (_MODULUS >> 1).to_bytes(WIDE_BYTES, "little")
    tops = int.from_bytes(top_bit * count, "little")  # has the top bit of every value set
    total = int.from_bytes(first, "little")
    for sign, data in others:
        if len(data) != len(first):
            raise ValueError(f"vectors of {len(first)} and {len(data)} bytes cannot be added")
        other = int.from_bytes(data, "little")
        total_tops = total & tops
        other_tops = other & tops
        other ^= other_tops  # clears its top bits
        if sign > 0:
            total ^= total_tops  # a cleared top bit takes the carry
            total += other
        else:
            total |= tops  # a set top bit covers the borrow
            total -= other
            total ^= tops
        total ^= total_tops ^ other_tops  # for single bits, both addition and subtraction are XOR
    return total.to_bytes(count * WIDE_BYTES, "little")


def masked_wide(data: bytes, masks: Masks) -> bytes:
    """Return what a party sends for an encoded vector."""
    return with_wide_masks(data + bytes(WIDE_BYTES), masks)


def unmasked_wide(total: bytes, seeds: Iterable[str]) -> list[int]:
    """Return the sum of the inputs, given the sum of the masked ones. Raises `MasksError`."""
    *values, check = wide_values(with_wide_masks(total, removal(seeds)))
    if check:
        raise MasksError
    return values
