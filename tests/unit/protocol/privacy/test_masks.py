"""The masks against vectors that are computed here from the standards, and the vector of an evaluation."""

import hashlib
import hmac
import json

import numpy as np
import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from hypothesis import given
from hypothesis import strategies as st

from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluationView
from fedjob_protocol._numerics.sums import added
from fedjob_protocol._privacy.masked_arrays import BLOCK_BYTES, apply_masks
from fedjob_protocol._privacy.masks import Masks, masked_wide, party_masks, wide_bytes, wide_sum
from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol._statistics.metric_sums import metric_figures, metric_layout, metric_totals, own_names

DIGEST = "sha256:" + "0" * 64
ADDED, SUBTRACTED = bytes(range(32)), bytes(range(1, 33))


def entry(party, key="0" * 64):
    fixed = {"context": DIGEST, "attempt": 1, "identity": "ed25519:" + "0" * 64, "tag": "0" * 64}
    return fixed | {"party": party, "examples": {str(party): 1}, "key": key, "signature": "0" * 128}


def stream(key, width, count):
    """Return integers from AES of the block numbers, without the library's counter mode."""
    numbers = b"".join(number.to_bytes(16, "big") for number in range(width * count // 16 + 1))
    data = Cipher(algorithms.AES(key), modes.ECB()).encryptor().update(numbers)
    return [int.from_bytes(data[at * width : (at + 1) * width], "little") for at in range(count)]


def expected(values, width):
    masks = zip(values, stream(ADDED, width, len(values)), stream(SUBTRACTED, width, len(values)), strict=True)
    return b"".join(((value + plus - minus) % 256**width).to_bytes(width, "little") for value, plus, minus in masks)


def test_a_mask_continues_across_blocks_and_arrays():
    values = np.arange(-5, 2 * BLOCK_BYTES // 8, dtype=np.int64)
    masked = values.copy()
    apply_masks([masked[:3], masked[3:]], Masks(added=(ADDED,), subtracted=(SUBTRACTED,)))
    assert masked.tobytes() == expected(values.tolist(), 8)


def test_wide_masks_carry_through_all_bits_and_cover_a_final_zero():
    values = [-1, 1 << 200, 7]
    assert masked_wide(wide_bytes(values), Masks(added=(ADDED,), subtracted=(SUBTRACTED,))) == expected(
        [*values, 0], 32
    )


def test_the_key_of_a_pair_is_hkdf_of_its_secret_the_roster_and_both_indices():
    keys = {party: X25519PrivateKey.from_private_bytes(bytes([party]) * 32) for party in (2, 5, 9)}
    entries = [entry(party, key.public_key().public_bytes_raw().hex()) for party, key in keys.items()]
    text = json.dumps(["fedjob/roster", *entries], sort_keys=True, separators=(",", ":"))

    def pair(low, high):
        extracted = hmac.digest(bytes(32), keys[low].exchange(keys[high].public_key()), "sha256")
        info = f"fedjob/mask/sha256:{hashlib.sha256(text.encode()).hexdigest()}/{low}/{high}"
        return hmac.digest(extracted, info.encode() + b"\x01", "sha256")

    found = party_masks(5, keys[5], ADDED, [Ready.model_validate(each) for each in entries])
    assert (found.added, found.subtracted) == ((ADDED, pair(5, 9)), (pair(2, 5),))


def test_an_evaluation_has_weighted_means_but_no_metric_of_fewer_than_three_parties():
    reports = [
        (1, {"loss": 4.0, "f1": 0.5, "own": 0.25, "accuracy": 1.0}, None),
        (3, {"loss": 2.0, "f1": 0.5, "own": 0.75, "accuracy": 1.0}, None),
        (4, {"loss": -1.0, "f1": 1.0}, f"{NON_FINITE_METRICS}accuracy"),
    ]
    base = {"round": 1, "digest": DIGEST}
    parts = [
        metric_figures(EvaluationView(base=base, state="Done", examples=examples, metrics=metrics, message=message))
        for examples, metrics, message in reports
    ]
    roster = [Ready.model_validate(entry(party) | {"names": own_names(part)}) for party, part in enumerate(parts)]
    totals = metric_totals({name: added(parts).get(name, 0) for name in metric_layout(roster)})
    assert (totals.metrics, totals.not_finite) == (pytest.approx({"loss": 0.75, "f1": 0.75}), ["accuracy"])


EDGES = st.sampled_from([0, 1, -1, 2**255 - 1, -(2**255), 2**254, 2**128]) | st.integers(-(2**255), 2**255 - 1)


@given(st.lists(st.tuples(EDGES, EDGES), max_size=6), st.sampled_from([1, -1]))
def test_no_carry_of_a_wide_value_reaches_its_neighbour(pairs, sign):
    first, second = (wide_bytes(pair[side] for pair in pairs) for side in (0, 1))
    assert wide_sum(first, second, sign) == wide_bytes(a + sign * b for a, b in pairs)


@pytest.mark.parametrize(("first", "second"), [(32, 64), (64, 32)])
def test_wide_vectors_of_other_lengths_are_not_added(first, second):
    with pytest.raises(ValueError, match="cannot be added"):
        wide_sum(bytes(first), bytes(second))
