"""Authorization: which holder of a credential may use which route.

Every request needs a token, unless `PUBLIC` names its route. The routes outside ``/v1`` are for the aggregator's
*owner*, who starts, stops and lists. They are open only if the owner has no token, and clients need none either.

The operator has a token of its own. Every other credential names its *holder*, such as ``client/3``, and is verified
with a key. So a client can upload only under its own index.

A host's credential names a range of clients, such as ``client/250-499``. If the operator lets the hosts of a group
share their clients, its *reach* is that group. A member's credential has the boot id of its process, from which its
index is looked up.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from starlette.datastructures import Headers
from starlette.routing import compile_path

from fedjob_aggregator._members.groups import same_secret
from fedjob_aggregator._members.registry import Registrations
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._http.server import check_host, check_reader, check_same_origin
from fedjob_protocol._messages.registration import OWNER_TOKEN_VARIABLE
from fedjob_protocol._privacy.credentials import (
    AGGREGATOR,
    BUNDLE_READER,
    READER,
    holder_of,
    member_boot_id,
    named_range,
)

_CLIENTS: Final = "client/*"
_OWN_CLIENT: Final = "client/{client}"

PUBLIC: Final = frozenset(
    {("GET", routes.HEALTH_PATH), ("GET", routes.READY_PATH), ("POST", routes.REGISTER_PATH), ("POST", "/client")}
)
"""Health, and the registration, which checks the token of the client's group itself."""

RIGHTS: Final = MappingProxyType(
    {
        ("PUT", routes.ROUND_PATH): (),
        ("GET", routes.ROUND_PATH): (),
        ("PUT", routes.EVALUATION_PATH): (),
        ("PUT", routes.UPDATE_PATH): (_OWN_CLIENT,),
        ("PUT", routes.FAILURE_PATH): (_OWN_CLIENT,),
        ("PUT", routes.SUM_PATH): ("client/{clients}",),
        ("PUT", routes.QUERY_PATH): ("client/{clients}",),
        ("GET", routes.QUERY_PATH): ("client/{clients}",),
        ("PUT", routes.PARTY_READY_PATH): (_OWN_CLIENT,),
        ("PUT", routes.MASKED_PATH): (_OWN_CLIENT,),
        ("PUT", routes.SEEDS_PATH): (),
        ("GET", routes.ROUNDS_PATH): (READER, AGGREGATOR),
        ("GET", routes.FAILURES_PATH): (READER,),
        ("GET", routes.STATE_PATH): (),
        ("GET", routes.MODEL_PATH): (_CLIENTS, "evaluator/*", "server/*", READER, "model/{which}"),
        ("GET", routes.MODEL_STATE_PATH): (_CLIENTS,),
        ("GET", routes.MODEL_STEP_PATH): (_CLIENTS, "evaluator/*"),
        ("GET", routes.MODEL_HALVES_PATH): (_CLIENTS, "evaluator/*"),
        ("GET", routes.BUNDLE_PATH): (BUNDLE_READER,),
        ("GET", routes.CLIENTS_PATH): (),
        ("POST", routes.CLIENTS_PATH): (),
        ("PUT", routes.CLIENTS_PATH): (_CLIENTS,),
        ("PUT", routes.ANSWER_PATH): (_CLIENTS,),
        ("PUT", routes.CLIENT_PULSE_PATH): (_OWN_CLIENT,),
        ("GET", f"{routes.MEMBER_PATH}/{{path}}"): (),
        ("PUT", f"{routes.MEMBER_PATH}/{{path}}"): (),
        ("POST", f"{routes.MEMBER_PATH}/{{path}}"): (),
        ("DELETE", routes.CLIENT_PATH): (),
        ("PUT", routes.SESSIONS_PATH): (),
        ("PUT", routes.LEADERSHIP_PATH): (),
        ("PUT", routes.STANDBY_PATH): (AGGREGATOR,),
        ("GET", routes.COPY_PATH): (AGGREGATOR,),
    }
)
"""Holders that may use each route of ``/v1``; the operator may use all. Braces refer to a part of the path, ``*`` is
any index. A member counts as the client with its index, and a host as each client in its reach."""


_PATTERNS: Final = tuple(
    (method, compile_path(path)[0], holders) for (method, path), holders in RIGHTS.items() if holders
)


@dataclass(frozen=True, slots=True, repr=False)
class Access:
    """Checks the credential of each request."""

    token: str | None
    """Credential of the operator; ``None``: no request needs one."""
    key: str | None
    """Key of all other credentials; ``None``: there are none."""
    owner_token: str | None
    members: Registrations
    reach: Callable[[range], range]
    """Returns the clients for which a host may answer."""

    def check(self, method: str, path: str, headers: Headers) -> None:
        """Check the credential of a request, or where it comes from if it needs none.

        Raises:
            Refusal: ``bad-token``: it is not valid for this job. ``forbidden``: its holder may not do this.
        """
        shown = headers.get(routes.TOKEN_HEADER, "")
        if self.token is None:
            check_host(headers.get("Host", ""))
        elif same_secret(self.token, shown):  # the operator
            return
        if not path.startswith("/v1"):
            self._check_owner("GET" if method == "HEAD" else method, path, headers)
        elif self.token is not None:
            self._check_holder(method, path, shown)

    def _check_owner(self, method: str, path: str, headers: Headers) -> None:
        if (method, path) in PUBLIC:
            return
        if self.owner_token and same_secret(self.owner_token, headers.get(routes.TOKEN_HEADER)):
            return
        is_open = self.owner_token is None and (self.token is None or self.members.admits(None))
        if not is_open:
            wanted = f"the owner's token ({OWNER_TOKEN_VARIABLE}), not a client's"
            raise Refusal(ErrorCode.BAD_TOKEN, f"the header {routes.TOKEN_HEADER} must have {wanted}")
        if method == "GET":
            check_reader(headers)
        else:
            check_same_origin(headers)

    def _check_holder(self, method: str, path: str, shown: str) -> None:
        is_poll = (method, path) == ("PUT", routes.CLIENTS_PATH)  # its route checks the member's token itself
        holder = self._holder(shown, self.members.index_of if is_poll else self.members.admitted_index)
        if holder is None:
            raise Refusal(ErrorCode.BAD_TOKEN, f"{routes.TOKEN_HEADER} is missing or not valid for this job")
        if not may(holder, method, path, self.reach):
            raise Refusal(ErrorCode.FORBIDDEN, f"{holder} may not {method} {quote(path)}")

    def _holder(self, shown: str, index_of: Callable[[str], int | None]) -> str | None:
        holder = None if self.key is None else holder_of(self.key, shown)
        boot_id = None if holder is None else member_boot_id(holder)
        if boot_id is None:  # it is no member
            return holder
        index = index_of(boot_id)
        return None if index is None else f"client/{index}"


def may(holder: str, method: str, path: str, reach: Callable[[range], range] = lambda hosted: hosted) -> bool:
    """Return whether the holder of a credential may make a request."""
    for route_method, pattern, holders in _PATTERNS:
        if route_method == method and (match := pattern.match(path)):
            return any(_fits(holder, allowed, match, reach) for allowed in holders)
    return False


def _fits(holder: str, allowed: str, match: re.Match[str], reach: Callable[[range], range]) -> bool:
    if allowed.endswith("/*"):
        return holder.startswith(allowed.removesuffix("*"))
    if allowed == _OWN_CLIENT and (hosted := named_range(holder.removeprefix("client/"))):
        client = match["client"]
        is_index = client.isascii() and client.isdigit() and len(client) < 10
        return is_index and int(client) in reach(hosted)
    return holder == allowed.format(**match.groupdict())
