"""Parties against a server that forges, replays and splits rosters, and against their own damaged files."""

import os
from functools import reduce

import pytest

from fedjob_client._policy.policy import SecureRule
from fedjob_client._secure.folder import KEY_FILE, PartyFolder, SealError, kept_secret
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.party import Party
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._federation.keys import HubIdentity, join_statement, login_statement
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.masks import (
    MasksError,
    removal,
    unmasked_wide,
    wide_bytes,
    wide_sum,
    wide_values,
    with_wide_masks,
)
from fedjob_protocol._privacy.secure_api import Purpose, SumName, digest_of, seal_of, signed_part
from fedjob_protocol.aggregator_api import SumRule, TrainingReport

KEYS = [IdentityKey(bytes([index])) for index in range(5)]
FIRST, SECOND = (SumName(purpose=Purpose.UPDATE, round=1, attempt=attempt) for attempt in (1, 2))
CONTEXT, SEAL, OTHER = (digest_of(label) for label in ("context", "seal", "other"))
BY_EXAMPLES = SumRule(scale_bits=30, weighting="Examples", participants=5)


def a_folder(path):
    return PartyFolder(path, path / "update")


def started(root, count=3, rule=None):
    return [Party(index, KEYS[index], a_folder(root / str(index)), 3, rule) for index in range(count)]


def an_input(index, examples=10, value=None, **changes):
    data = wide_bytes([10**index if value is None else value, -1])
    return Input(**{"context": CONTEXT, "examples": {index: examples}, "form": "wide", "data": data} | changes)


def roster_of(parties, name=FIRST, inputs=None):
    return tuple(party.ready(name, (inputs or {}).get(at) or an_input(at)) for at, party in enumerate(parties))


def total_of(parties, roster, name=FIRST):
    masked = [bytes(party.accept(name, roster).masked()) for party in parties]
    return unmasked_wide(
        reduce(wide_sum, masked), [party.reveal(name, seal_of(roster)).seed.hex() for party in parties]
    )


def a_rule(count=3, *allow):
    return SecureRule(parties={f"site-{index}": KEYS[index].public for index in range(count)}, allow=allow)


def changed(roster, signer=None, **fields):
    """Return a roster with other fields in its last entry."""
    entry = roster[-1].model_copy(update=fields)
    return (*roster[:-1], signer.signed(entry) if signer else entry)


LIES = {
    "forged key": (lambda roster: changed(roster, key="09" * 32), "signature of party 2"),
    "forged examples": (lambda roster: changed(roster, examples={2: 11}), "signature of party 2"),
    "forged signer": (lambda roster: changed(roster, KEYS[4]), "signature of party 2"),
    "same key": (lambda roster: changed(roster, KEYS[2], key=roster[1].key), "two parties have the same key"),
    "same identity": (lambda roster: changed(roster, KEYS[1], identity=KEYS[1].public), "have the same key"),
    "same entry": (lambda roster: (*roster[:2], roster[1]), "ascending order"),
    "other attempt": (lambda roster: changed(roster, KEYS[2], attempt=2), "party 2 has another"),
    "other context": (lambda roster: changed(roster, KEYS[2], context=OTHER), "party 2 has another"),
    "key of low order": (lambda roster: changed(roster, KEYS[2], key="00" * 32), "not valid"),
    "no examples": (lambda roster: changed(roster, KEYS[2], examples={2: 0}), "2 parties with examples"),
    "two parties": (lambda roster: roster[:2], "2 parties with examples"),
    "without it": (lambda roster: roster[1:], "lacks the entry"),
}


@pytest.mark.parametrize("lie", LIES)
def test_a_wrong_roster_gets_neither_an_input_nor_a_seed(tmp_path, lie):
    (change, refusal), parties = LIES[lie], started(tmp_path)
    roster = roster_of(parties)
    with pytest.raises(RefusedError, match=refusal):
        parties[0].accept(FIRST, change(roster))
    with pytest.raises(SealError):
        parties[0].reveal(FIRST, seal_of(change(roster)))
    assert total_of(parties, roster) == [111, -3]


@pytest.mark.parametrize(
    ("listed", "size", "inputs", "allowance", "refusal"),
    [
        (4, 3, {}, "ChangingRoster", "no examples of site-3"),
        (4, 4, {3: an_input(3, 0)}, "ChangingRoster", "no examples of site-3"),
        (3, 3, {0: an_input(0, 9, weights=BY_EXAMPLES)}, "UnequalWeights", "different weights"),
    ],
)
def test_a_rule_refuses_a_leak_unless_it_allows_it(tmp_path, listed, size, inputs, allowance, refusal):
    strict = started(tmp_path, size, a_rule(listed))
    with pytest.raises(RefusedError, match=refusal):
        strict[0].accept(FIRST, roster_of(strict, inputs=inputs))
    lenient = started(tmp_path, size, a_rule(listed, allowance))
    assert lenient[0].accept(FIRST, roster_of(lenient, inputs=inputs)).peers == ["site-0", "site-1", "site-2"]


def test_a_replaced_key_is_not_taken_for_an_absent_site(tmp_path):
    parties = started(tmp_path, 4, a_rule(3))
    roster = roster_of(parties)
    with pytest.raises(RefusedError, match="site-2, but a key that this site does not list") as caught:
        parties[0].accept(FIRST, roster[:2] + roster[3:])
    assert "ChangingRoster" not in str(caught.value)


def test_no_signature_for_a_hub_counts_in_a_sum(tmp_path):
    """The hub chooses the challenge and the secret, so it can make them the statement of a sum."""
    parties = started(tmp_path)
    roster = roster_of(parties)
    wanted, hub = signed_part(roster[-1]).decode(), KEYS[4].public
    known = HubIdentity(federation="heart", id=hub, key=hub, url="http://127.0.0.1:1")
    for statement in (login_statement(known, "north", wanted), join_statement(hub, "north", wanted)):
        with pytest.raises(RefusedError, match="signature of party 2"):
            parties[0].accept(FIRST, changed(roster, signature=KEYS[2].sign(statement)))
    assert parties[0].accept(FIRST, changed(roster, signature=KEYS[2].sign(wanted))).masks


def test_parties_of_the_server_do_not_replace_listed_ones(tmp_path):
    parties = started(tmp_path, 5, a_rule(3, "ChangingRoster"))
    roster = roster_of(parties)
    with pytest.raises(RefusedError, match="no examples of site-2"):
        parties[0].accept(FIRST, roster[:2] + roster[3:])


def test_masks_of_split_rosters_do_not_cancel(tmp_path):
    parties = started(tmp_path)
    roster = roster_of(parties)
    split = list(zip(parties, (changed(roster, KEYS[2], names=("same keys",)), roster, roster), strict=True))
    masked = reduce(wide_sum, (bytes(party.accept(FIRST, each).masked()) for party, each in split))
    seeds = [party.reveal(FIRST, seal_of(each)).seed.hex() for party, each in split]
    with pytest.raises(MasksError):
        unmasked_wide(masked, seeds)
    assert min(map(abs, wide_values(with_wide_masks(masked, removal(seeds))))) > 1 << 128


def test_a_key_serves_one_roster_and_one_process(tmp_path):
    parties = started(tmp_path, 4)
    roster = roster_of(parties)
    assert parties[0].accept(FIRST, roster).masked() == parties[0].accept(FIRST, roster).masked()
    with pytest.raises(RefusedError, match="has had another"):
        parties[0].accept(FIRST, roster[:3])
    restarted = started(tmp_path, 4)
    roster_of(restarted)
    with pytest.raises(Refusal, match="before its restart"):
        restarted[0].accept(FIRST, roster)


def test_an_upload_of_an_earlier_attempt_gets_no_seed(tmp_path):
    parties = started(tmp_path, 4)
    roster = roster_of(parties)
    masked = reduce(wide_sum, (bytes(party.accept(FIRST, roster).masked()) for party in parties))
    assert min(map(abs, wide_values(masked))) > 1 << 128
    assert total_of(parties[:3], roster_of(parties[:3], SECOND), SECOND) == [111, -3]
    with pytest.raises(Refusal, match="not in attempt 1"):
        parties[0].reveal(FIRST, seal_of(roster))


@pytest.mark.parametrize(("size", "inputs"), [(3, {}), (4, {3: an_input(3, value=0)}), (4, {3: an_input(3, 11)})])
def test_after_a_restart_only_the_sealed_sum_is_revealed(tmp_path, size, inputs):
    before, after = started(tmp_path, 4), started(tmp_path, 4)
    assert total_of(before, roster_of(before)) == [1111, -4]
    with pytest.raises(SealError, match="other parties or inputs"):
        after[0].accept(SECOND, roster_of(after[:size], SECOND, inputs))
    assert total_of(after, roster_of(after, SECOND), SECOND) == [1111, -4]


def test_a_seal_that_cannot_be_synced_gives_no_seed(tmp_path, monkeypatch):
    parties = started(tmp_path)
    roster = roster_of(parties)
    parties[0].accept(FIRST, roster)
    parties[0].folder.keep_seal(Purpose.SURVEY, 0, SEAL)
    monkeypatch.setattr(os, "fsync", lambda _: os.close(-1))
    with pytest.raises(OSError, match="Bad file"):
        parties[0].reveal(FIRST, seal_of(roster))
    with pytest.raises(OSError, match="Bad file"):  # the line is written, but still not durable
        a_folder(tmp_path / "0").keep_seal(Purpose.UPDATE, 1, seal_of(roster))


def test_a_torn_last_seal_is_replaced_and_a_damaged_list_refuses_all(tmp_path):
    a_folder(tmp_path).keep_seal(Purpose.UPDATE, 1, SEAL)
    file = tmp_path / "seals"
    whole = file.read_bytes()
    file.write_bytes(whole + f"Evaluation 100000 {SEAL}".encode())
    a_folder(tmp_path).keep_seal(Purpose.UPDATE, 2, OTHER)
    assert file.read_bytes() == whole + f"Update 2 {OTHER}\n".encode()
    file.write_bytes(file.read_bytes().replace(b"sha256", b"\0\xff", 1))
    with pytest.raises(SealError, match="damaged"):
        a_folder(tmp_path).keep_seal(Purpose.UPDATE, 3, SEAL)


def test_a_stored_update_is_used_only_if_it_is_whole_and_for_the_same_sum(tmp_path):
    folder, given = a_folder(tmp_path), an_input(0, terms=SEAL)
    folder.keep_update(given)
    assert [folder.update(*key) for key in ((CONTEXT, SEAL), (OTHER, SEAL), (CONTEXT, OTHER))] == [given, None, None]
    (tmp_path / "update").write_bytes((tmp_path / "update").read_bytes()[:-1])
    assert folder.update(CONTEXT, SEAL) is None


def test_only_a_process_that_has_stored_another_input_need_not_read_it(tmp_path):
    folder = a_folder(tmp_path)
    folder.keep_update(an_input(0))
    assert [folder.may_have(CONTEXT), folder.may_have(OTHER), a_folder(tmp_path).may_have(OTHER)] == [True, False, True]


def test_a_secret_is_private_and_never_replaced(tmp_path):
    assert kept_secret(tmp_path) == kept_secret(tmp_path) != kept_secret(tmp_path / "other")
    assert (tmp_path / KEY_FILE).stat().st_mode & 0o077 == 0
    (tmp_path / KEY_FILE).write_text("12")
    with pytest.raises(SettingsError, match="damaged"):
        kept_secret(tmp_path)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_processes_have_fresh_keys_and_seeds(tmp_path):
    parties = started(tmp_path)

    def secrets():
        session = parties[0].accept(FIRST, roster_of(parties))
        return session.key.private_bytes_raw() + session.seed

    found, (reading, writing) = [secrets()], os.pipe()
    for _ in range(2):
        if (child := os.fork()) == 0:
            try:
                os.write(writing, secrets())
            finally:
                os._exit(0)
        os.waitpid(child, 0)
    os.close(writing)
    with os.fdopen(reading, "rb") as pipe:
        data = b"".join([*found, pipe.read(), secrets()])
    assert len({data[at : at + 32] for at in range(0, len(data), 32)}) == 8


def test_sites_compare_signed_code_and_still_share_a_sum_with_one_that_signs_none(tmp_path):
    parties = started(tmp_path, 4, a_rule(4))
    reports = {at: TrainingReport(trainer_fingerprint=f"{0:08}:{code:032}") for at, code in {0: 1, 1: 1, 3: 2}.items()}
    roster = roster_of(parties, inputs={at: an_input(at, reports={at: report}) for at, report in reports.items()})
    with pytest.raises(RefusedError, match="signature of party 3"):
        parties[0].accept(FIRST, changed(roster, code=roster[0].code))
    assert total_of(parties, roster) == [1111, -4]
    expected = {"same": ["site-0", "site-1"], "other": ["site-2", "site-3"]}
    assert parties[0].accept(FIRST, roster).code == expected
