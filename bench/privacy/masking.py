"""Measure a party's work in a secure sum, beside the client of Flower's SecAgg+. Needs .venv-adapters.

Both begin with an update in float32 and end with the bytes to upload. Ours includes the tag, signature, check of the
roster and the synced copy on disk; Flower's sharing of keys is not counted. Times are wall-clock, on one thread.
"""

import argparse
import tempfile
import time
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import numpy as np
from flwr.common import ndarrays_to_parameters
from flwr.common.secure_aggregation.secaggplus_constants import Key

from bench.harness.machine import Others
from bench.harness.report import Check, Row, Section
from fedjob_client._secure.folder import PartyFolder
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.party import Party
from fedjob_client._secure.updates import UpdateSum
from fedjob_client._training.encoding import encode_update, encoded_bytes
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.secure_api import Purpose, SumName, digest_of
from fedjob_protocol.aggregator_api import SCALE_BITS, SumRule, TrainingReport, Weighting

EXAMPLES: Final = 600


def ours(values: Any, parties: int) -> float:
    """Return the seconds of the first party."""
    rule = SumRule(scale_bits=SCALE_BITS, weighting=Weighting.EXAMPLES, participants=parties)
    name, context = SumName(purpose=Purpose.UPDATE, round=1, attempt=1), digest_of("benchmark")
    update = encode_update({"w": values}, EXAMPLES, TrainingReport())
    with tempfile.TemporaryDirectory() as folder:
        files = PartyFolder(Path(folder), Path(folder) / "update")
        first, *others = (Party(index, IdentityKey(bytes([index])), files, parties) for index in range(parties))
        peers = [
            party.ready(name, Input(context=context, examples={index: EXAMPLES}, form="array", data=b""))
            for index, party in enumerate(others, 1)
        ]
        began = time.perf_counter()
        total = UpdateSum(context, rule, None)
        total.add(0, update)
        given = total.input()
        assert given is not None
        encoded_bytes(first.accept(name, (first.ready(name, given), *peers)).masked())
        return time.perf_counter() - began


def flower(values: Any, parties: int) -> float:
    """Return the seconds of one client's stage ``collect_masked_vectors``, with the workflow's default settings."""
    stages: Any = import_module("flwr.client.mod.secure_aggregation.secaggplus_mod")
    settings = {Key.SAMPLE_NUMBER: parties, Key.SHARE_NUMBER: parties, Key.THRESHOLD: parties - 1}
    settings |= {Key.CLIPPING_RANGE: 8, Key.TARGET_RANGE: 1 << 22, Key.MOD_RANGE: 1 << 32, Key.MAX_WEIGHT: 1000}
    states = [stages.SecAggPlusState(nid=index) for index in range(parties)]
    keys = {str(state.nid): [*stages._setup(state, settings).values()] for state in states}  # noqa: SLF001
    shares = [stages._share_keys(state, keys) for state in states]  # noqa: SLF001
    received = {
        Key.SOURCE_LIST: list(range(1, parties)),
        Key.CIPHERTEXT_LIST: [each[Key.CIPHERTEXT_LIST][0] for each in shares[1:]],
    }
    parameters, began = ndarrays_to_parameters([values]), time.perf_counter()
    stages._collect_masked_vectors(states[0], received, EXAMPLES, parameters)  # noqa: SLF001
    return time.perf_counter() - began


def main() -> None:
    """Measure in turns, and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--values", type=int, default=10**7, help="size of the model [default: %(default)s]")
    parser.add_argument("--parties", type=int, default=10, help="[default: %(default)s]")
    parser.add_argument("--pairs", type=int, default=5, help="[default: %(default)s]")
    options = parser.parse_args()
    values = np.random.default_rng(0).normal(scale=0.01, size=options.values).astype(np.float32)
    began, others = time.monotonic(), Others()
    pairs = [(ours(values, options.parties), flower(values, options.parties)) for _ in range(options.pairs)]
    first, second = (
        Row(name=name, unit="s", values=times)
        for name, times in zip(("fedjob", "Flower"), zip(*pairs, strict=True), strict=True)
    )
    section = Section(
        name="masking",
        title=f"Masking {options.values:,} values for {options.parties} parties",
        rows=(first, second),
        checks=(Check(name="of Flower's", value=first.median / second.median, unit="x", goal=0.5),),
        seconds=time.monotonic() - began,
        others=others.cores(),
    )
    print(section.text())
