"""Same-origin checks: only the server's own pages and non-browser clients may start an action."""

import pytest
from starlette.datastructures import Headers

from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._http.server import check_reader, check_same_origin


def asked(host="127.0.0.1:5000", **headers):
    """Return request headers for the given host."""
    return Headers({"host": host, **{name.replace("_", "-"): value for name, value in headers.items()}})


@pytest.mark.parametrize(
    "headers",
    [
        pytest.param(asked(), id="curl"),
        pytest.param(asked("lab.example:5000"), id="curl by another name"),
        pytest.param(asked(sec_fetch_site="same-origin"), id="our page"),
        pytest.param(asked("localhost:5000", sec_fetch_site="none"), id="typed by a person"),
        pytest.param(asked("[::1]:5000", sec_fetch_site="same-origin"), id="our page, IPv6"),
        pytest.param(asked(origin="http://127.0.0.1:5000"), id="our page in an old browser"),
        pytest.param(asked("lab.example", sec_fetch_site="same-origin"), id="from elsewhere, over HTTPS"),
        pytest.param(asked("192.0.2.7:5000", origin="http://192.0.2.7:5000"), id="from elsewhere"),
        pytest.param(asked(sec_fetch_site="same-origin", origin="https://lab.example"), id="behind a proxy"),
    ],
)
def test_same_origin_and_non_browser_requests_are_allowed(headers):
    check_same_origin(headers)


@pytest.mark.parametrize(
    "headers",
    [
        pytest.param(asked(sec_fetch_site="cross-site", origin="http://127.0.0.1:5000"), id="another site"),
        pytest.param(asked(sec_fetch_site="same-site"), id="another port"),
        pytest.param(asked(origin="http://evil.example"), id="another site in an old browser"),
        pytest.param(asked(origin="null"), id="a sandboxed frame"),
        pytest.param(asked(referer="http://[evil"), id="no URL"),
        pytest.param(asked("evil.example:5000", origin="http://evil.example:5000"), id="a name that leads here"),
        pytest.param(asked("127.0.0.1.evil.example", origin="http://127.0.0.1.evil.example"), id="like an address"),
        pytest.param(asked("[evil", origin="http://[evil"), id="no name"),
    ],
)
def test_cross_origin_requests_are_rejected(headers):
    with pytest.raises(Refusal, match="another site"):
        check_same_origin(headers)


def test_dns_rebinding_is_rejected():
    check_reader(asked())
    check_reader(asked("aggregator:9000"))
    check_reader(asked("lab.example", sec_fetch_site="none"))
    with pytest.raises(Refusal, match=r"evil\.example"):
        check_reader(asked("evil.example:5000"))
