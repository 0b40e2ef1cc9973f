"""Updates that are masked block by block: the bytes of whole arrays, little memory, and sources that change."""

import errno
import hmac
import json
import os
import tempfile
import tracemalloc
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import xxhash
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from fedjob_client._secure.folder import PartyFolder
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.job import party_of
from fedjob_client._secure.large_data import BLOCK_BYTES, LARGE_BYTES, InputLostError
from fedjob_client._secure.party import Party
from fedjob_client._secure.updates import TooLargeError, UpdateSum, fits
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._training.encoding import encode_update
from fedjob_client.settings import Settings
from fedjob_protocol._messages.chunked_upload import PIECE_BYTES
from fedjob_protocol._numerics.clipping import clipping
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._numerics.sums import to_fixed
from fedjob_protocol._privacy.credentials import IDENTITY_VARIABLE
from fedjob_protocol._privacy.identities import IdentityKey, derived
from fedjob_protocol._privacy.masks import Masks, masked_wide, second_key, wide_bytes
from fedjob_protocol._privacy.secure_api import Purpose, SumName, digest_of
from fedjob_protocol.aggregator_api import SumRule, TrainingReport
from tests.support.parties import SITES, examples_of, serving, update_of
from tests.support.waiting import async_wait_until
from tests.unit.aggregator.harness import running
from tests.unit.client.builders import a_config

BLOCK, LARGE = BLOCK_BYTES // 8, LARGE_BYTES // 8
"""In values."""
CONTEXT, EXAMPLES, SECRET = digest_of("context"), 7, b"secret"
RULE = SumRule(scale_bits=30, weighting="Examples", participants=5)
MODEL = {"bias": np.zeros(3), "weight": np.zeros((7, 60_001), np.float32)}


def arrays_of_size(size, seed=0, *, has_exact=False):
    values = np.random.default_rng(seed).standard_normal(size, dtype=np.float32)
    exact = {"exact": np.array([1.5, -seed])} if has_exact else {}
    return {"a": values[: size // 3], "b": values[size // 3 :], **exact}


def parts_of(given):
    return b"".join(given.array_blocks()), given.wide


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


def sent_by(session):
    if session.file is None:
        return bytes(session.masked())
    body = session.file.body()
    data = body.read(0, body.size)
    assert body.digest == f"xxh3-128:{xxhash.xxh3_128_hexdigest(data)}"
    return data


def whole_integers(clients, clip_norm):
    total = 0
    for arrays in clients:
        values = np.concatenate([arrays["a"], arrays["b"]])
        factor, _ = clipping([values], clip_norm)
        clipped = (values.astype(float) * factor).astype(np.float32)
        total += EXAMPLES * np.rint(clipped.astype(float) * 2**30).astype("<i8")
    exact = zip(*(arrays.get("exact", ()) for arrays in clients), strict=True)
    return total, wide_bytes(sum(map(to_fixed, map(float, column))) for column in exact)


def whole_masked(integers, wide, masks):
    masked = np.append(integers, 0)
    for sign, keys in ((1, masks.added), (-1, masks.subtracted)):
        for key in keys:
            stream = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor().update(bytes(masked.nbytes))
            masked += sign * np.frombuffer(stream, "<i8")
    second = Masks(added=tuple(map(second_key, masks.added)), subtracted=tuple(map(second_key, masks.subtracted)))
    return masked.tobytes() + (masked_wide(wide, second) if wide else b"")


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
def test_tag_file_and_upload_are_those_of_whole_arrays(tmp_path, size, count, clip_norm, has_exact):
    clients = [arrays_of_size(size, seed, has_exact=has_exact) for seed in range(count)]
    integers, wide = whole_integers(clients, clip_norm)
    data = integers.tobytes() + wide
    given = input_of(*clients, rule=RULE.model_copy(update={"clip_norm": clip_norm}), is_host=count > 1)
    tag = hmac.digest(derived(SECRET, "tag"), digest_of("input", CONTEXT, given.examples).encode() + data, "sha256")
    for attempt in (1, 2):
        party = a_party(tmp_path)
        session = party.accept(*announced(party, given, attempt))
        header, _, stored = (tmp_path / "update").read_bytes().partition(b"\n")
        assert session.ready.tag == tag.hex()
        assert (stored == data, json.loads(header)["checksum"]) == (True, xxhash.xxh3_128_hexdigest(data))
        assert bool(sent_by(session) == whole_masked(integers, wide, session.masks))
        given = a_party(tmp_path).folder.update(CONTEXT, None)  # as after a restart


def test_tag_file_and_upload_are_those_of_release_0_4_0(tmp_path):
    values = (np.arange(LARGE + 3) % 1001 - 500).astype(np.float32) / 4096
    given = input_of({"a": values[:5], "b": values[5:], "exact": np.array([1.5, -2.0])})
    party = a_party(tmp_path)
    session = party.accept(*announced(party, given))
    masked = given.masked(Masks(added=(b"a" * 32, b"b" * 32), subtracted=(b"c" * 32,)), ())
    assert session.ready.tag == "202e321f84e97f0026495d67e749d94182273909c77f330d6e69c4e57addde00"
    assert xxhash.xxh3_128_hexdigest((tmp_path / "update").read_bytes()) == "1542502f6db48592b7f1c6a7646d0bc2"
    assert xxhash.xxh3_128_hexdigest(masked) == "235a3f92398f98d2e959649900d741f4"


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
            assert party.accept(*announced(party, given, attempt)).file.body().size == 8 * LARGE_BYTES + 8
            stored = a_party(tmp_path).folder.update(CONTEXT, None)
            assert fits(stored, rule)
    accumulator_bytes = 8 * LARGE_BYTES if count > 1 else 0
    assert memory.peak < accumulator_bytes + 2 * LARGE_BYTES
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
    "has changed in its state folder": lambda file: file.write_bytes(file.read_bytes()[:-8] + bytes(8)),
    "has been cut short": lambda file: file.write_bytes(file.read_bytes()[:-3]),
    "cannot be read": lambda file: file.unlink(),
}


@pytest.mark.parametrize("problem", DAMAGES)
def test_a_mask_never_covers_a_damaged_copy_of_its_input(tmp_path, problem):
    party, given = a_party(tmp_path), input_of(arrays_of_size(LARGE + 1))
    session = party.accept(*announced(party, given))
    first = sent_by(session)
    session.file.discard()
    assert bool(sent_by(session) == first)
    DAMAGES[problem](tmp_path / "update")
    assert bool(sent_by(session) == first)
    body = session.file.body()
    session.file.discard()
    with pytest.raises(InputLostError, match=problem):
        session.file.body()
    with pytest.raises(OSError, match="is gone"):
        body.read(0, 8)
    assert not fits(given, RULE)
    assert a_party(tmp_path).folder.update(CONTEXT, None) is None


@pytest.fixture
async def plain_digest(tmp_path):
    async with running(tmp_path / "plain") as plain:
        await plain.initialise(MODEL)
        seeds = [training_seed(seed=0, round_number=1, index=index) for index in range(3)]
        updates = [update_of(site, seed, MODEL) for site, seed in zip(SITES, seeds, strict=True)]
        view = await plain.commit(1, updates, examples=[*map(examples_of, SITES)], weighting="Uniform")
    return view["record"]["digest"]


@pytest.fixture
def temporary_files(monkeypatch):
    """The files of masked updates."""
    files, create = [], tempfile.TemporaryFile

    def recorded(**options):
        files.append(create(**options))
        return files[-1]

    monkeypatch.setattr("fedjob_client._secure.masked_file.tempfile", SimpleNamespace(TemporaryFile=recorded))
    return files


@pytest.mark.costly
@pytest.mark.parametrize("piece_bytes", [None, PIECE_BYTES])
async def test_uploads_give_the_plain_digest_despite_a_damaged_file(
    tmp_path, plain_digest, temporary_files, monkeypatch, piece_bytes
):
    upload, bodies = Transfer.upload_masked, []

    async def damaging(self, target, body, **options):
        self.piece_bytes = piece_bytes
        bodies.append(body)
        is_first = len(bodies) == 1
        sent = replace(body, read=lambda begin, end: bytes(end - begin)) if is_first else body
        await upload(self, target, sent, **options)

    monkeypatch.setattr(Transfer, "upload_masked", damaging)
    async with serving(tmp_path, model=MODEL) as server:
        assert (await server.commit(1))["digest"] == plain_digest
        assert len(temporary_files) == 4
        assert len({body.digest for body in bodies}) == 3
        await all_closed(temporary_files)


@pytest.mark.costly
@pytest.mark.parametrize(("code", "remedy"), [(errno.ENOSPC, "free some space"), (errno.EROFS, "make it writable")])
async def test_a_disk_that_takes_no_masked_update_is_named(tmp_path, plain_digest, monkeypatch, caplog, code, remedy):
    def refuse(**_):
        raise OSError(code, os.strerror(code))

    async with serving(tmp_path, model=MODEL) as server:
        with monkeypatch.context() as patch:
            patch.setattr("fedjob_client._secure.masked_file.tempfile", SimpleNamespace(TemporaryFile=refuse))
            await server.open()
            await server.mask((await server.train())["roster"], 0)
            await server.view("Abandoned")
        assert f"cannot take the masked update of 3,360,080 bytes: {os.strerror(code)}; {remedy}" in caplog.text
        assert (await server.commit(1, attempt=2))["digest"] == plain_digest


async def test_the_file_of_an_unfinished_upload_goes_with_its_round(tmp_path, temporary_files, monkeypatch):
    tries = []

    async def unreachable(*_, **__):
        tries.append(None)
        raise TransferError("no connection", retryable=True)

    monkeypatch.setattr(Transfer, "upload_masked", unreachable)
    async with serving(tmp_path, model=MODEL) as server:
        await server.open()
        await server.mask((await server.train())["roster"], 0)
        await async_wait_until(lambda: len(tries) > 1, "the upload is repeated")
        assert [file.closed for file in temporary_files] == [False]
        later = server.task(0) | {"round": 2, "seeds": {0: training_seed(seed=0, round_number=2, index=0)}}
        assert "code" not in (answer := await server.members[0].call("POST", "/v1/steps", later)), answer
        await all_closed(temporary_files)


async def all_closed(files):
    await async_wait_until(lambda: all(file.closed for file in files), "the files of masked updates are gone")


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
    assert PartyFolder(tmp_path, tmp_path / "update", SECRET).update(CONTEXT, None).data == given.data
