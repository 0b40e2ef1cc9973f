"""The choice of a member's proxy."""

import pytest

from fedjob_agent._hub.proxies import proxies_for
from fedjob_client.errors import SettingsError

SERVER = "https://study.example.org"


@pytest.mark.parametrize(
    ("server", "exceptions", "is_direct"),
    [
        (SERVER, "", False),
        (SERVER, "*", True),
        (SERVER, "localhost, .Example.org", True),
        (SERVER, "*.example.org", True),
        (SERVER, "study.example.org:443", True),
        (SERVER, "study.example.org:8443,ample.org,10.0.0.0/8", False),
        ("https://10.1.2.3:9000", "10.0.0.0/8", True),
        ("https://10.1.2.3:9000", "10.1.2.30", False),
        ("https://[::1]:9000", "::1", True),
        ("http://study.example.org", "", True),
    ],
)
def test_encrypted_connections_use_the_proxy_unless_they_are_excepted(server, exceptions, is_direct):
    found = proxies_for([f"{server}/"], {"HTTPS_PROXY": "proxy:3128", "NO_PROXY": exceptions})
    assert {url: proxy.url for url, proxy in found.items()} == ({} if is_direct else {server: "http://proxy:3128"})


@pytest.mark.parametrize("address", ["socks5://me:secret@proxy", "http://me:12/secret@proxy", "me:secret@proxy:x"])
def test_an_unusable_address_is_refused_without_its_password_and_only_if_it_is_needed(address):
    with pytest.raises(SettingsError, match=r"^HTTPS_PROXY: expected") as caught:
        proxies_for([SERVER], {"https_proxy": address})
    assert "secret" not in str(caught.value)
    assert proxies_for([], {"https_proxy": address}) == {}
