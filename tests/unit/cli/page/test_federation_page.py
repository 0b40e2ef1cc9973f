"""The coordinator's page."""

import re
import urllib.error
import urllib.request
from contextlib import closing
from types import SimpleNamespace

import pytest

from fedjob._errors import FedjobError
from fedjob._page.federation import FederationPage, page_of
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol._federation.catalogue import Catalogue

KEY, DIGEST, NOW = "ed25519:" + "a" * 64, "sha256:" + "b" * 64, "2026-03-01T10:00:00Z"


def federation(text="weight"):
    def job(name, state, *verdicts):
        sites = [{"name": site, "isConnected": True, **each} for site, each in zip(offers, verdicts, strict=False)]
        fixed = {"tag": "1", "uid": "5e1f0a22-77", "announcedAt": NOW, "analysis": DIGEST, "keys": DIGEST}
        return {"name": name, "state": state, "sites": sites, **fixed}

    def offer(unit):
        columns = [{"name": text, "kind": "Number", "unit": unit}, {"name": "sex", "categories": ["male", text]}]
        return {"data": {"patients": {"rows": 300, "columns": columns}}, "requiresSecureAggregation": True}

    offers = {"north": offer("kg"), "south": offer(f"lb {text}"), "east": None}
    sites = [
        {"name": "north", "state": "Connected", "key": KEY, "version": text, "lastContact": NOW, "hasConfirmed": True},
        {"name": "south", "state": "Absent", "key": KEY, "lastContact": NOW},
        {"name": "east", "state": "Invited", "invitedUntil": NOW},
    ]
    refusal = {"verdict": "Refused", "message": text}
    jobs = [
        job("first", "Complete", {"verdict": "Approved", "hasResults": True}, {"verdict": "Approved"}),
        job(text, "Active", {"verdict": "AwaitingApproval"}, refusal, {"verdict": "NotJoined"}),
    ]
    view = FederationView(name="heart", id=KEY, url="https://heart.example.org", version="1", sites=sites, jobs=jobs)
    return view, Catalogue(federation="heart", sites=offers)


def test_it_shows_pending_approvals_and_where_the_sites_differ():
    words = " ".join(re.sub("<[^>]*>", " ", page_of(*federation())).split())
    assert "Waiting 0 of 3 south: refused (weight) north: not approved yet (fedjob-client approve) east: not" in words
    assert "The results have not reached south." in words
    assert "weight Number kg north Number lb weight south sex male, weight all" in words


def test_texts_of_the_sites_stay_text():
    page = page_of(*federation('"><img src=x>'))
    assert "<img" not in page
    assert page.count("&lt;img src=x&gt;") == 6


def test_it_needs_its_token_and_says_when_the_hub_is_away():
    def view():
        raise FedjobError("the <hub> is away")

    with closing(FederationPage(SimpleNamespace(view=view))) as page:
        for url, text in ((page.url, "the &lt;hub&gt; is away"), (page.url.replace(page.token, "x"), "wrong address")):
            with pytest.raises(urllib.error.HTTPError) as raised:
                urllib.request.urlopen(url)
            with raised.value as answer:
                assert text in answer.read().decode()
