"""The masks of queries cancel only for the same roster, number and content, and only under one seal."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._policy.policy import SecureRule
from fedjob_client._secure.folder import PartyFolder
from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.party import Party
from fedjob_client._secure.query_masks import QueryMasks
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.query_api import QueryPlan
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._steps.api import StepTask

KEYS = [IdentityKey(bytes([index])) for index in range(4)]


def started(root, count=3, *, attempt=1, named=None, rule=None, check=lambda _: None, empty=()):
    """Return the masks of new processes, and their roster."""
    identities = {index: KEYS[index].public for index in range(named or count)}
    plan = QueryPlan(url="http://aggregator", identities=identities)
    task = StepTask.model_construct(job_uid="job", round=1, masked_attempt=attempt, queries=plan)
    parties = []
    for index in range(count):
        folder = PartyFolder(root / str(index), root / "unused")
        job = SimpleNamespace(
            party=Party(index, KEYS[index], folder, 3, rule),
            config=SimpleNamespace(index=index),
            context=lambda *parts: digest_of("context", *parts),
            common=lambda task: task,
            terms=lambda _: None,
        )
        parties.append(QueryMasks(Handshake(job), check, task, {index: index not in empty}))
    return parties, tuple(each.ready for each in parties)


async def agreed(root, count=3, **options):
    parties, roster = started(root, count, **options)
    assert [await each.accept(roster) for each in parties] == [None] * count
    return parties


def masked(party, number=1, query=b"query"):
    answer = np.array([5, -7, 0])
    party.apply(answer, number, query)
    return answer


async def test_masks_hide_each_answer_and_cancel_in_the_total(tmp_path):
    parties = await agreed(tmp_path)
    first, second = ([masked(each, number) for each in parties] for number in (1, 2))
    assert sum(first).tolist() == sum(second).tolist() == [15, -21, 0]
    assert len({*np.concatenate([*first, *second, sum(first[:2]), [5, -7, 0]]).tolist()}) == 24


@pytest.mark.parametrize("other", [{"number": 2}, {"query": b"other"}])
async def test_answers_to_different_queries_do_not_cancel(other, tmp_path):
    first, *others = await agreed(tmp_path)
    assert (masked(first, **other) + sum(map(masked, others)))[-1]


async def test_a_mask_serves_one_answer_and_none_exists_without_a_roster(tmp_path):
    used, (fresh, *_), _ = (await agreed(tmp_path))[0], *started(tmp_path)
    masked(used)
    for party in (used, fresh):
        with pytest.raises(RefusedError, match="no roster, or has been answered"):
            masked(party)


async def test_a_restart_gives_new_masks_but_no_other_parties(tmp_path):
    before, after = await agreed(tmp_path, 4), await agreed(tmp_path, 4, attempt=2)
    assert (masked(before[0]) != masked(after[0])).all()
    parties, roster = started(tmp_path, 3, attempt=3)
    assert (await parties[0].accept(roster)).reason == "SealBroken"


def refuse(_task):
    raise Refusal(ErrorCode.FORBIDDEN, "not approved")


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"count": 4, "named": 3}, "than the operator has named"),
        ({"count": 3, "named": 4}, "than the operator has named"),
        ({"empty": (2,)}, "2 parties with examples, but minParties is 3"),
        (
            {"rule": SecureRule(parties={f"site-{at}": key.public for at, key in enumerate(KEYS)})},
            "no examples of site-3",
        ),
        ({"check": refuse}, "not approved"),
    ],
)
async def test_a_wrong_roster_is_refused_before_any_seal(options, problem, tmp_path):
    parties, roster = started(tmp_path, **options)
    assert problem in (await parties[0].accept(roster)).message
    assert not [*tmp_path.iterdir()]


async def test_a_key_serves_one_signed_roster(tmp_path):
    (party, *_), roster = started(tmp_path)
    _, later = started(tmp_path)
    changed = (*roster[:2], roster[2].model_copy(update={"key": later[2].key}))
    assert "signature of party 2" in (await party.accept(changed)).message
    assert "other parties" in (await party.accept(())).message
    assert await party.accept(roster) is None
    assert "has had another" in (await party.accept((*roster[:2], later[2]))).message
