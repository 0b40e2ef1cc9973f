"""Updates that are masked block by block: the bytes of whole arrays, little memory, and sources that change."""

import json
import tracemalloc
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace
from unittest import mock

import numpy as np
import pytest
import xxhash
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from fedjob_client._secure.folder import PartyFolder
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.job import party_of
from fedjob_client._secure.large_data import LARGE_BYTES, PASS_BYTES, InputLostError
from fedjob_client._secure.masked_body import KEPT_FRAMES
from fedjob_client._secure.party import Party
from fedjob_client._secure.summand import Summand
from fedjob_client._secure.updates import TooLargeError, UpdateSum, fits
from fedjob_client._tasks.rounded_upload import SECRET_FILE
from fedjob_client._tasks.transfer.aggregator import Transfer
from fedjob_client._training.encoding import encode_update
from fedjob_client._training.random_rounding import on_grids
from fedjob_client.settings import Settings
from fedjob_protocol._numerics.clipping import clipping
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._numerics.sums import to_fixed
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._privacy.credentials import IDENTITY_VARIABLE
from fedjob_protocol._privacy.identities import IdentityKey, derived
from fedjob_protocol._privacy.masked_arrays import FRAME_SUMS, Part
from fedjob_protocol._privacy.masks import masked_wide, wide_bytes
from fedjob_protocol._privacy.secure_api import Purpose, SumName, digest_of
from fedjob_protocol.aggregator_api import SumRule, TrainingReport
from tests.support.parties import SITES, Known, examples_of, serving, update_of
from tests.unit.aggregator.harness import running
from tests.unit.client.builders import a_config

BLOCK, LARGE = PASS_BYTES // 8, LARGE_BYTES // 8
"""In values."""
CONTEXT, EXAMPLES, SECRET = digest_of("context"), 7, b"secret"
RULE = SumRule(scale_bits=30, weighting="Examples", participants=5)
MODEL = {"bias": np.zeros(3), "weight": np.zeros((7, 60_001), np.float32)}


def arrays_of_size(size, seed=0, *, has_exact=False):
    values = np.random.default_rng(seed).standard_normal(size, dtype=np.float32)
    exact = {"exact": np.array([1.5, -seed])} if has_exact else {}
    return {"a": values[: size // 3], "b": values[size // 3 :], **exact}


def parts_of(given):
    integers = np.zeros(given.array.plan.num_sums, "<i8")
    given.array.add_sums(integers)
    return integers.tobytes(), given.data


def input_of(*clients, rule=RULE, earlier=None, is_host=False):
    total = UpdateSum(CONTEXT, rule, earlier, is_host=is_host)
    for client, arrays in enumerate(clients, len(earlier.examples) if earlier else 0):
        total.add(client, encode_update(arrays, EXAMPLES, TrainingReport()))
    return total.input()


def a_party(path):
    return Party(10, IdentityKey(SECRET), PartyFolder(path, path / "update"), 3)


def announced(party, given, attempt=1):
    """Return the arguments of `Party.accept`, with one peer on either side."""
    name = SumName(purpose=Purpose.UPDATE, round=1, attempt=attempt)
    first, last = (
        Party(index, IdentityKey(bytes([index])), party.folder, 3).ready(
            name, Input(context=CONTEXT, examples={index: 1}, form="array", data=b"")
        )
        for index in (8, 12)
    )
    return name, (first, party.ready(name, given), last)


def sent_by(session, step=700_001):
    """Read a body in ranges that end within frames, the last one first."""
    body = session.body().lazy()
    parts = [body.read(begin, min(begin + step, body.size)) for begin in reversed(range(0, body.size, step))]
    return b"".join(reversed(parts))


def whole_integers(clients, clip_norm):
    total = 0
    for arrays in clients:
        values = np.concatenate([arrays["a"], arrays["b"]])
        factor, _ = clipping([values], clip_norm)
        clipped = (values.astype(float) * factor).astype(np.float32)
        total += EXAMPLES * np.rint(clipped.astype(float) * 2**30).astype("<i8")
    exact = zip(*(arrays.get("exact", ()) for arrays in clients), strict=True)
    return total, wide_bytes(sum(map(to_fixed, map(float, column))) for column in exact)


def whole_masked(integers, wide, session):
    frames, masks = [], session.masks
    for number, begin in enumerate(range(0, integers.size, FRAME_SUMS)):
        masked = np.append(integers[begin : begin + FRAME_SUMS], 0)
        for sign, keys in ((1, masks.added), (-1, masks.subtracted)):
            for key in keys:
                cipher = Cipher(algorithms.AES(derived(key, "mask/sums")), modes.CTR(number.to_bytes(8) + bytes(8)))
                masked += sign * np.frombuffer(cipher.encryptor().update(bytes(masked.nbytes)), "<i8")
        frames.append(masked.tobytes())
    if wide:
        frames.append(masked_wide(wide, Part.WIDE.masks(masks)))
    return b"".join(frame + xxhash.xxh3_128_digest(frame, number) for number, frame in enumerate(frames))


@pytest.mark.costly
@pytest.mark.parametrize(
    ("size", "count", "clip_norm", "has_exact"),
    [
        (1, 1, None, False),
        (BLOCK + 1, 2, 0.5, True),
        (LARGE, 1, 0.5, True),
        (LARGE + 1, 1, None, False),
        (LARGE + BLOCK - 1, 1, 0.5, True),
        (LARGE + BLOCK, 2, None, True),
        (2 * LARGE + 1, 2, 0.5, False),
    ],
)
def test_an_upload_is_that_of_whole_arrays_and_a_restart_keeps_the_tag(tmp_path, size, count, clip_norm, has_exact):
    clients = [arrays_of_size(size, seed, has_exact=has_exact) for seed in range(count)]
    integers, wide = whole_integers(clients, clip_norm)
    given = input_of(*clients, rule=RULE.model_copy(update={"clip_norm": clip_norm}), is_host=count > 1)
    tags = set()
    for attempt in (1, 2):
        party = a_party(tmp_path)
        session = party.accept(*announced(party, given, attempt))
        tags.add(session.ready.tag)
        assert bool(sent_by(session) == whole_masked(integers, wide, session))
        given = a_party(tmp_path).folder.update(CONTEXT, None)  # as after a restart
    assert len(tags) == 1


def test_a_tag_depends_on_the_secret_and_on_all_that_makes_the_integers(tmp_path):
    def tag(arrays, secret=SECRET, **changes):
        party = Party(10, IdentityKey(secret), PartyFolder(tmp_path, tmp_path / "update"), 3)
        _, (_, ready, _) = announced(party, input_of(arrays, rule=RULE.model_copy(update=changes)))
        return ready.tag

    arrays = arrays_of_size(LARGE + 1, has_exact=True)
    others = [arrays | {"b": np.append(arrays["b"][:-1], np.float32(1))}, arrays | {"exact": np.zeros(2)}]
    tags = [
        tag(arrays),
        *map(tag, others),
        tag(arrays, b"other"),
        tag(arrays, clip_norm=1.0),
        tag(arrays, scale_bits=29),
    ]
    assert len(set(tags)) == len(tags)
    assert tag(arrays) == tags[0]


def test_a_large_update_that_release_0_5_0_has_stored_keeps_its_tag_and_its_integers(tmp_path):
    values = (np.arange(LARGE + 3) % 1001 - 500).astype(np.float32) / 4096
    integers, wide = whole_integers([{"a": values[:5], "b": values[5:], "exact": np.array([1.5, -2.0])}], None)
    data = integers.tobytes() + wide
    header = {"context": CONTEXT, "terms": None, "examples": {0: EXAMPLES}, "form": "array", "spending": None}
    header |= {"checksum": xxhash.xxh3_128_hexdigest(data), "wideBytes": len(wide)}
    (tmp_path / "update").write_bytes(json.dumps(header).encode() + b"\n" + data)
    for attempt in (1, 2):
        party = a_party(tmp_path)
        session = party.accept(*announced(party, party.folder.update(CONTEXT, None), attempt))
        assert session.ready.tag == "202e321f84e97f0026495d67e749d94182273909c77f330d6e69c4e57addde00"
        assert bool(sent_by(session) == whole_masked(integers, wide, session))


@pytest.mark.parametrize("is_host", [False, True])
@pytest.mark.parametrize("is_stored", [False, True])
def test_an_earlier_input_is_continued(tmp_path, is_host, is_stored):
    clients = [arrays_of_size(LARGE + 5, seed, has_exact=True) for seed in range(2)]
    earlier = input_of(clients[0], is_host=is_host)
    if is_stored:
        a_party(tmp_path).folder.keep_update(earlier)
    with pytest.raises(TooLargeError):
        input_of(clients[1] | {"a": clients[1]["a"] * 1e30}, earlier=earlier)
    integers, wide = whole_integers(clients, None)
    assert bool(parts_of(input_of(clients[1], earlier=earlier)) == (integers.tobytes(), wide))
    if is_host and not is_stored:
        with pytest.raises(InputLostError, match="no longer in memory"):
            a_party(tmp_path).folder.keep_update(earlier)
    else:
        integers, wide = whole_integers(clients[:1], None)
        assert bool(parts_of(earlier) == (integers.tobytes(), wide))


@contextmanager
def allocations():
    found = SimpleNamespace()
    tracemalloc.start()
    try:
        yield found
        found.held, found.peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()


@pytest.mark.costly
@pytest.mark.parametrize("count", [1, 2])
def test_a_party_allocates_blocks_and_a_host_one_accumulator(tmp_path, count):
    arrays, rule = arrays_of_size(8 * LARGE), RULE.model_copy(update={"clip_norm": 1.0})
    with allocations() as memory:
        given = None
        for _ in range(count):  # each attempt of a host adds a client
            given = input_of(arrays, rule=rule, earlier=given, is_host=count > 1)
        for attempt in (1, 2):
            party = a_party(tmp_path)
            body = party.accept(*announced(party, given, attempt)).body().lazy()
            for begin in range(0, body.size, 1 << 20):
                body.read(begin, min(begin + (1 << 20), body.size))
            del body
            given.free()
            stored = a_party(tmp_path).folder.update(CONTEXT, None)
            assert fits(stored, rule)
    accumulator_bytes = 8 * LARGE_BYTES if count > 1 else 0
    assert memory.peak < accumulator_bytes + 2 * LARGE_BYTES + (KEPT_FRAMES << 20)
    assert memory.held < LARGE_BYTES / 4


@pytest.mark.parametrize(("name", "index"), [("a", 0), ("a", -1), ("b", 0), ("b", -1)])
def test_a_tensor_that_does_not_fit_is_named_without_a_copy(name, index):
    arrays = arrays_of_size(8 * LARGE) | {"a0": np.zeros(0, np.float32)}
    arrays[name][index] = -1e30
    with allocations() as memory, pytest.raises(TooLargeError, match=f"tensor '{name}'"):
        input_of(arrays)
    assert memory.peak < 2 * LARGE_BYTES


def test_an_update_that_changes_after_its_tag_is_neither_stored_nor_masked(tmp_path):
    party, arrays = a_party(tmp_path), arrays_of_size(LARGE + 1)
    given = input_of(arrays)
    arguments = announced(party, given)
    arrays["b"][-1] += 1
    with pytest.raises(InputLostError, match="has changed in memory"):
        party.accept(*arguments)
    assert not list(tmp_path.iterdir())
    assert not fits(given, RULE)


DAMAGES = {
    "has changed in its state folder": lambda file: file.write_bytes(
        file.read_bytes()[:-2000] + bytes(8) + file.read_bytes()[-1992:]
    ),
    "has been cut short": lambda file: file.write_bytes(file.read_bytes()[:-2000]),
    "cannot be read": lambda file: file.unlink(),
}


@pytest.mark.parametrize("problem", DAMAGES)
def test_a_mask_never_covers_a_damaged_copy_of_its_input(tmp_path, problem):
    party, given = a_party(tmp_path), input_of(arrays_of_size(2 * LARGE + 1))
    session = party.accept(*announced(party, given))
    first = sent_by(session)
    given.free()
    assert bool(sent_by(session) == first)
    DAMAGES[problem](tmp_path / "update")
    with pytest.raises(OSError, match=problem):
        sent_by(session)
    assert not fits(given, RULE)
    assert a_party(tmp_path).folder.update(CONTEXT, None) is None


def test_a_mask_never_covers_an_update_that_has_changed_in_memory(tmp_path):
    party, arrays = a_party(tmp_path), arrays_of_size(LARGE + 1)
    session = party.accept(*announced(party, input_of(arrays)))
    arrays["b"][-1] += 1
    with pytest.raises(OSError, match="has changed in memory"):
        sent_by(session)


@pytest.fixture
async def plain_digest(tmp_path):
    async with running(tmp_path / "plain") as plain:
        await plain.initialise(MODEL)
        seeds = [training_seed(seed=0, round_number=1, index=index) for index in range(3)]
        updates = [update_of(site, seed, MODEL) for site, seed in zip(SITES, seeds, strict=True)]
        view = await plain.commit(1, updates, examples=[*map(examples_of, SITES)], weighting="Uniform")
    return view["record"]["digest"]


@pytest.mark.costly
async def test_uploads_give_the_plain_digest_despite_damage_in_transit(tmp_path, plain_digest, monkeypatch):
    upload, bodies = Transfer.upload_masked, []

    async def damaging(self, target, body, **options):
        bodies.append(body)
        is_first = len(bodies) == 1
        sent = replace(body, read=lambda begin, end: bytes(end - begin)) if is_first else body
        await upload(self, target, sent, **options)

    monkeypatch.setattr(Transfer, "upload_masked", damaging)
    async with serving(tmp_path, model=MODEL) as server:
        assert (await server.commit(1))["digest"] == plain_digest
    assert (len(bodies), len({body.digest for body in bodies})) == (4, 3)


@pytest.mark.costly
async def test_members_that_round_give_the_plain_digest_also_from_their_stored_levels(tmp_path):
    job = {"updateType": "Int4", "weighting": "Uniform"}
    tasks = {index: {"config": {"updateType": "Int4"}} for index in range(3)}
    async with serving(tmp_path, model=MODEL) as server, running(tmp_path / "plain") as plain:
        await plain.initialise(MODEL)
        for number in (1, 2, 3):  # without grids, with the clients' own units, and with shared ones
            await server.open(number, **job)
            await server.seeds((await server.train(tasks))["roster"])
            await server.members[1].restart()
            await server.members[1].join(1)
            await server.open(number, attempt=2, **job)
            with mock.patch.object(Known, "train", side_effect=AssertionError):
                seeds = await server.seeds((await server.train(tasks))["roster"])
            record = (await server.unmask(seeds))["record"]

            model, metadata = decode(await plain.get("/v1/models/latest"))
            await plain.open(number, **job)
            for index, site in enumerate(SITES):
                seed = training_seed(seed=0, round_number=number, index=index)
                update = encode_update(update_of(site, seed, MODEL), examples_of(site), TrainingReport())
                if grids := Grids.read(metadata, model):
                    secret = (tmp_path / site / SECRET_FILE).read_bytes()
                    update = on_grids(update, model, grids, weight=1, seed=seed, secret=secret)
                await plain.upload(number, index, b"".join(update.blocks), examples=update.examples)
            assert record["digest"] == (await plain.wait(number))["record"]["digest"]
    assert record["contributors"][0]["bytes"] < MODEL["weight"].size


@pytest.mark.costly
async def test_an_update_lost_during_its_upload_ends_the_attempt(tmp_path, plain_digest, monkeypatch, caplog):
    def lost(*_):
        raise InputLostError("has changed in memory")

    async with serving(tmp_path, model=MODEL) as server:
        with monkeypatch.context() as patch:
            await server.open()
            roster = (await server.train())["roster"]
            patch.setattr(Summand, "add_sums", lost)
            await server.mask(roster, 0)
            await server.view("Abandoned")
        assert "update has changed in memory; the next attempt trains again" in caplog.text
        assert (await server.commit(1, attempt=2))["digest"] == plain_digest


@pytest.mark.parametrize("size", [101, LARGE + BLOCK + 1])
def test_a_pod_can_read_its_stored_update_only_with_the_secret_of_its_job(tmp_path, monkeypatch, size):
    def folder_with(secret):
        monkeypatch.setenv(IDENTITY_VARIABLE, secret)
        return party_of(config, Settings(state_dir=tmp_path)).folder

    def content(given):
        return b"".join(given.blocks())

    def stored_after(given):
        folder_with("of this job").keep_update(given)
        (file,) = (path for path in tmp_path.rglob("*") if path.is_file())
        return file.read_bytes()

    config = a_config(privacy={"secureAggregation": {}})
    given = input_of(arrays_of_size(size, has_exact=True))
    plain = content(given)
    first = stored_after(given)

    assert content(given) == content(folder_with("of this job").update(CONTEXT, None)) == plain
    assert folder_with("of the next job").update(CONTEXT, None) is None
    assert not [part for part in (plain[:32], plain[-32:], xxhash.xxh3_128_hexdigest(plain).encode()) if part in first]
    assert stored_after(input_of(arrays_of_size(size, has_exact=True)))[-32:] != first[-32:]


def test_an_update_that_was_stored_without_encryption_is_still_read(tmp_path):
    given = input_of(arrays_of_size(101))
    PartyFolder(tmp_path, tmp_path / "update").keep_update(given)
    assert parts_of(PartyFolder(tmp_path, tmp_path / "update", SECRET).update(CONTEXT, None)) == parts_of(given)
