"""Pod credentials and the tokens that can be derived from them."""

import pytest

from fedjob_protocol._privacy.credentials import (
    READER,
    aggregator_key,
    credential,
    holder_of,
    member_boot_id,
    member_holder,
    model_holder,
    pod_environment,
    pod_holder,
)

KEY = "the job's key"
PODS = [("aggregator", 0), ("aggregator", 1), ("client", 1), ("client", 11), ("evaluator", 0), ("server", 0)]


def test_pods_share_no_credentials_except_the_aggregator_key():
    values = [value for slot in PODS for value in pod_environment(KEY, *slot).values()]
    assert len(values) == 2 * len(PODS)
    assert len(set(values)) == len(values) - 1
    assert not any(KEY in value for value in values)


def test_aggregator_credentials_cannot_produce_a_token_that_pods_accept():
    held = pod_environment(KEY, "aggregator", 0).values()
    for slot in PODS[1:]:
        demanded = pod_environment(KEY, *slot)["FEDJOB_TOKEN"]
        assert demanded not in {credential(key, pod_holder(*slot)) for key in held}


def test_a_credential_is_checked_with_the_key_that_made_it():
    key = aggregator_key(KEY)
    for holder in (READER, pod_holder("client", 3), model_holder(7), member_holder("a:b/c ")):
        assert holder_of(key, credential(key, holder)) == holder
        assert holder_of(KEY, credential(key, holder)) is None


@pytest.mark.parametrize("shown", ["", ":", "client/3", "client/3:", "client/3:00", "\xff:\xff"])
def test_an_invalid_credential_has_no_holder(shown):
    assert holder_of(KEY, shown) is None


def test_a_registered_client_is_never_mistaken_for_a_pod():
    assert member_holder("3") != pod_holder("client", 3)
    assert member_boot_id(member_holder("client/3")) == "client/3"
    assert member_boot_id(pod_holder("client", 3)) is None
