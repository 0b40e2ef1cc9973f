"""Version compatibility between peers."""

import pytest

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, VERSIONS, check_protocol


def test_the_current_version_and_none_are_accepted():
    check_protocol(VERSIONS)
    check_protocol({})


@pytest.mark.parametrize(
    "header",
    ["", "0", str(PROTOCOL_VERSION + 1), "-1", "1.0", " 1", "1 ", "one", "\u0661", "1" * 7, "1" * 10_000, "0x1", "+1"],
)
def test_other_versions_are_rejected_and_quoted(header):
    with pytest.raises(Refusal) as refused:
        check_protocol({"Fedjob-Protocol": header, "Fedjob-Version": header})
    assert refused.value.code is ErrorCode.UNSUPPORTED_PROTOCOL
    assert "upgrade the older one" in refused.value.detail
