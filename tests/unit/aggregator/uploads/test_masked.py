"""Masked inputs, as parties build them, give the model of plain uploads in the real application."""

from dataclasses import replace

import numpy as np
import pytest

from fedjob_client._secure.folder import PartyFolder
from fedjob_client._secure.party import Party
from fedjob_client._secure.updates import UpdateSum, fits
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, halved
from fedjob_client._training.encoding import EncodedUpdate, encode_update
from fedjob_client._training.random_rounding import on_grids
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.secure_api import MASKED_MEDIA_TYPE, Purpose, SumName, digest_of, seal_of
from fedjob_protocol.aggregator_api import SumRule, TrainingReport
from tests.unit.aggregator.harness import JOB, running
from tests.unit.aggregator.uploads.test_weights import HALVES, MODEL, download, trained

pytestmark = pytest.mark.costly

EXAMPLES = (10, 20, 0, 70, 3)
SINGLES = [[0], [1], [2], [3], [4]]
HOSTS = [[0, 1, 2], [3], [4]]
NUM_VALUES = sum(array.size for array in MODEL.values())
CLIPPED = {"strategy": {"parameters": {"clipNorm": 5}}}


async def start(api, job):
    await api.open(0, clients=1, maxModelBytes=1 << 30, **job)
    await api.upload(0, body=encode(MODEL, ModelDescription(halves=HALVES).metadata))
    await api.wait(0)


async def updates_of(api, *, has_halves=False) -> list[EncodedUpdate]:
    model = await download(api, CHECKPOINT)
    grids = Grids.read(model.metadata, model.params)
    base = halved(model, HALVES) if has_halves else model
    updates = [replace(trained(base, client), examples=examples) for client, examples in enumerate(EXAMPLES)]
    if grids is None:
        return updates
    return [on_grids(each, model.params, grids, weight=each.examples, seed=seed) for seed, each in enumerate(updates)]


async def plain_round(api, number, updates, job):
    await api.open(number, clients=len(updates), **job)
    for client, update in enumerate(updates):
        status, answer, _ = await api.upload(number, client, b"".join(update.blocks), examples=update.examples)
        assert status == 200, answer
    return (await api.wait(number))["record"]


class Attempt:
    """An attempt at a masked round, by new processes, which take what is in their state folders."""

    def __init__(self, api, folder, number, attempt=1):
        self.api, self.folder, self.root = api, folder, f"/v1/rounds/{number}"
        self.name = SumName(purpose=Purpose.UPDATE, round=number, attempt=attempt)

    async def announce(self, groups, updates, job):
        """Open the attempt, and return the parties and their statements that they are ready."""
        name, context = self.name, digest_of("context", self.name.round)
        privacy = {"secureAggregation": {}}
        clients = sum(map(len, groups))
        _, view, _ = await self.api.open(name.round, clients=clients, attempt=name.attempt, privacy=privacy, **job)
        rule = SumRule.model_validate(view["sumRule"])
        parties, roster = [], []
        for group in groups:
            path = self.folder / str(group[0])
            party = Party(group[0], IdentityKey(bytes(group[:1])), PartyFolder(path, path / "update", b"pod"), 2)
            given = party.folder.update(context, None)
            if given is None:
                total = UpdateSum(context, rule, None, is_host=len(group) > 1)
                for client in group:
                    total.add(client, updates[client])
                given = total.input()
            assert fits(given, rule)
            parties.append(party)
            roster.append(party.ready(name, given))
            report = ReadyReport(job_uid=JOB, term=1, boot_id="boot", ready=roster[-1])
            body = report.model_dump(mode="json", by_alias=True)
            status, answer, _ = await self.api.call("PUT", f"{self.root}/ready/{group[0]}", json=body)
            assert status == 200, answer
        return parties, roster

    async def mask(self, groups, updates, job):
        """Return the body of each party."""
        parties, roster = await self.announce(groups, updates, job)
        self.seal = seal_of(roster)
        self.sessions = {
            group[0]: party.accept(self.name, tuple(roster)) for group, party in zip(groups, parties, strict=True)
        }
        return {party: session.body().lazy() for party, session in self.sessions.items()}

    async def upload(self, party, body, data=None):
        data = body.read(0, body.size) if data is None else data
        headers = self.api.headers(data, examples=0, attempt=self.name.attempt, digest=body.digest)
        headers["Content-Type"] = MASKED_MEDIA_TYPE
        return (await self.api.call("PUT", f"{self.root}/masked/{party}", data=data, headers=headers))[:2]

    async def commit(self, bodies, wrong_seeds=None):
        for party, body in bodies.items():
            status, answer = await self.upload(party, body)
            assert status == 200, answer
        seeds = {party: session.seed.hex() for party, session in self.sessions.items()} | (wrong_seeds or {})
        reference = {"jobUid": JOB, "term": 1, "attempt": self.name.attempt, "bootId": "boot"}
        status, answer, _ = await self.api.call("PUT", f"{self.root}/seeds", json=reference | {"seeds": seeds})
        assert status == 200, answer
        return await self.api.wait(self.name.round)


@pytest.mark.parametrize("groups", [SINGLES, HOSTS], ids=["singles", "hosts"])
@pytest.mark.parametrize(
    ("job", "has_halves", "sent_bits", "stored_bits"),
    [
        ({}, False, 64, 32),
        (CLIPPED, True, 64, 32),
        ({"updateType": "Int2"}, False, 4, 2),
        ({"updateType": "Int4"}, True, 7, 4),
        ({"updateType": "Int8"}, False, 11, 8),
        ({"updateType": "Int4"} | CLIPPED, False, 64, 4),
    ],
    ids=["float32", "clipped halves", "Int2", "Int4 of halves", "Int8", "clipped Int4"],
)
async def test_masked_rounds_give_the_plain_digest_also_after_a_restart(
    tmp_path, groups, job, has_halves, sent_bits, stored_bits
):
    async with running(tmp_path / "plain") as plain, running(tmp_path / "masked", staging_bytes=1 << 20) as masked:
        await start(plain, job)
        await start(masked, job)
        for number in (1, 2):
            updates = await updates_of(plain, has_halves=has_halves)
            expected = await plain_round(plain, number, updates, job)
            first = Attempt(masked, tmp_path, number)
            await first.upload(0, (await first.mask(groups, updates, job))[0])
            second = Attempt(masked, tmp_path, number, attempt=2)
            bodies = await second.mask(groups, None, job)
            assert second.seal == first.seal
            assert (await second.commit(bodies))["record"]["digest"] == expected["digest"]
    assert 8 * bodies[0].size / NUM_VALUES == pytest.approx(sent_bits, abs=0.1)
    assert 8 * (tmp_path / "4" / "update").stat().st_size / NUM_VALUES == pytest.approx(stored_bits, abs=0.1)


@pytest.mark.parametrize(
    ("groups", "remedy"), [(SINGLES[:3], "no examples at client-2: check"), (HOSTS[:2], "lower clientsPerPod")]
)
async def test_too_few_parties_are_explained_by_their_cause(tmp_path, groups, remedy):
    async with running(tmp_path / "masked") as api:
        await start(api, {})
        await Attempt(api, tmp_path, 1).announce(groups, await updates_of(api), {})
        view = await api.wait(1)
    assert view["state"] == "Abandoned"
    assert remedy in view["failed"][0]["message"]


INT2 = {"updateType": "Int2"}


async def with_shared_units(api):
    await start(api, INT2)
    await plain_round(api, 1, await updates_of(api), INT2)


async def test_without_a_party_the_ring_is_narrower_and_holds_the_extreme_totals(tmp_path):
    async with running(tmp_path / "plain") as plain, running(tmp_path / "masked") as masked:
        await with_shared_units(plain)
        await with_shared_units(masked)
        model = await download(plain, CHECKPOINT)
        grids = Grids.read(model.metadata, model.params)
        signs = {name: np.asarray(np.sign(array), np.float32) for name, array in MODEL.items()}
        update = on_grids(encode_update(signs, 100, TrainingReport()), model.params, grids, weight=100, seed=0)
        expected = await plain_round(plain, 2, [update] * 3, INT2)
        four = await Attempt(masked, tmp_path, 2).mask(SINGLES[:4], [update] * 4, INT2)
        attempt = Attempt(masked, tmp_path, 2, attempt=2)
        three = await attempt.mask(SINGLES[:3], None, INT2)
        assert (await attempt.commit(three))["record"]["digest"] == expected["digest"]
    assert three[0].size / four[0].size == pytest.approx(3 / 4, abs=0.01)


async def test_damage_to_any_part_is_refused_and_a_wrong_seed_is_noticed(tmp_path):
    async with running(tmp_path / "masked") as api:
        await with_shared_units(api)
        attempt = Attempt(api, tmp_path, 2)
        bodies = await attempt.mask(HOSTS, await updates_of(api), INT2)
        body = bodies[0]
        whole = body.read(0, body.size)
        positions = (0, body.size // 2, body.size - 17, body.size - 1)
        damaged = [whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :] for at in positions]
        for data in damaged:
            assert (await attempt.upload(0, body, data))[1]["code"] == "digest-mismatch"
        assert (await attempt.upload(0, body, whole[:-8]))[1]["code"] == "wrong-shape"
        view = await attempt.commit(bodies, wrong_seeds={3: "00" * 32})
    assert view["state"] == "Abandoned"
    assert "the masks do not cancel" in str(view)
