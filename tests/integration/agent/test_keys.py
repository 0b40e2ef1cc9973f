"""Comparing and confirming the keys, also with a hub that lies."""

from fedjob_protocol._federation.routes import KEYS_PATH
from fedjob_protocol._privacy.identities import IdentityKey

STRANGER = IdentityKey(b"stranger").public


def swapped(name, **fields):
    def lie(keys):
        sites = [site | {"key": STRANGER} if site["name"] == name else site for site in keys["sites"]]
        return keys | {"sites": sites, **fields}

    return lie


def test_sites_confirm_a_new_site_but_not_a_signed_change(hub):
    north, south, east = hub.joined("north", "south", "east")
    code = east.keys()["code"]
    assert f"Fingerprint: {code}" in north.run("keys")
    assert "28 letters" in north.run("confirm", code[:-5], code=1)
    north.run("confirm", *code.lower().split("-"))

    south.run("rotate")
    assert north.keys()["confirmed"]
    assert north.audit("federation")[-1]["changes"] == ["south has a new key, which its old key has signed"]

    hub.joined("west")
    east.join(hub.invite("east"))
    assert not north.keys()["confirmed"]
    assert "earlier list" in north.run("confirm", code, code=1)
    told = north.confirm()
    assert "west has joined" in told
    assert "east has a new key, which its old key has not signed" in told
    assert "earlier 3 sites and with these 4" in told

    known = north.keys()
    hub.daemon.kill()
    assert north.keys() == known | {"current": False}


def test_two_sites_do_without_secure_sums_only_by_consent_and_until_a_third_joins(hub):
    north, south = hub.joined("north", "south")
    assert "--without-secure-aggregation" in north.confirm(code=1)
    assert not north.keys()["confirmed"]
    north.confirm("--without-secure-aggregation")
    south.run("rotate")
    assert north.keys()["confirmed"]
    assert north.folder.trust().newest.digest in north.folder.trust().without_secure_sums

    hub.joined("east")
    assert "fewer than 3" in north.confirm("--without-secure-aggregation", code=1)
    north.confirm()
    assert north.folder.trust().newest.digest not in north.folder.trust().without_secure_sums


def test_a_swapped_key_gives_another_code_and_a_false_list_an_alarm(hub):
    north, _, east = hub.joined("north", "south", "east")
    code = east.keys()["code"]
    hub.lies[KEYS_PATH] = swapped("east")
    refusal = north.run("confirm", code, code=1)
    assert "different keys" in refusal
    assert north.keys()["code"] not in code + refusal

    for lie, alarm in (
        (swapped("east", number=9), "not this site's"),
        (swapped("south"), "two different lists"),
        (swapped("", number=2), "older than list 3"),
        (swapped("", hub=STRANGER), "another federation"),
        (swapped("", number=9, sites=[]), "lacks this site"),
    ):
        hub.lies[KEYS_PATH] = lie
        for told in (east.run("keys", code=1), east.run("confirm", code, code=1)):
            assert "ALARM" in told
            assert alarm in told
            assert code not in told
        assert east.folder.trust().newest is None
    hub.lies.clear()
    assert east.keys()["code"] == code


def test_an_endless_answer_is_not_read(hub, caplog):
    (north,) = hub.joined("north")
    hub.lies[KEYS_PATH] = lambda keys: keys | {"padding": "x" * (5 << 20)}
    assert not north.keys()["current"]
    assert "has more than" in caplog.text
