"""Decide whether the clients of a group get claims for their state.

A client's state is what it keeps between rounds, such as its optimizer, personal layers or Scaffold's arrays. With
secure aggregation it also keeps its update, which must not change once the sum is sealed.
"""

from typing import Final

from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.stateless import known_state
from fedjob_protocol._privacy.settings import PrivacyUnit, differential

STATE_VOLUME: Final = "fedjob-state"
STATE_FOLDER: Final = "/home/fedjob/state"
"""The state of a client. It is deleted with the pod, unless a claim is mounted there."""


def has_state_claims(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    """Return whether a group's pods get claims. The user's own trainer may keep anything, unless it is stateless."""
    if differential(spec.privacy, PrivacyUnit.RECORD):  # a client has to remember its spent budget
        return True
    if spec.client_state is not None:
        return spec.client_state.persistent
    return known_state(spec) is not None or bool(group.trainer and not group.stateless)
