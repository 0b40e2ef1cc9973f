"""Settings of a client process, from its options and its environment.

A client in a pod or a local run gets its job from the environment. A member registers at ``--server-url``, and gets its
job from there.

This module must not import NumPy, which reads environment variables that are set here.
"""

import hmac
import ipaddress
import os
import ssl
from collections.abc import Mapping, MutableMapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final
from urllib.parse import urlsplit

from cyclopts import Parameter
from cyclopts.types import Directory
from pydantic import ValidationError

from fedjob_client._policy.job_policy import need_of_agent
from fedjob_client._policy.policy import NO_SITE, SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.routes import CLIENT_PORT
from fedjob_protocol._codes.validation_errors import describe, first_error
from fedjob_protocol._http.authority import server_context
from fedjob_protocol._http.proxies import Proxy
from fedjob_protocol._messages.registration import RegisterRequest
from fedjob_protocol._privacy.tls import PodTls, TlsError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._runtime.cgroups import usable_cores
from fedjob_protocol._runtime.environment import HUB_KERNELS_VARIABLE
from fedjob_protocol._runtime.long_variables import long_variable
from fedjob_protocol._runtime.options import NO_OPTION, CommaSeparated, ServerSettings, between
from fedjob_protocol._runtime.process import INSECURE_VARIABLE, NUMBA_CACHE_VARIABLE
from fedjob_protocol._runtime.user import compiled_code_folder
from fedjob_protocol._user_code.settings import ConfigWithCode, has_code
from fedjob_protocol.config import CONFIG_VARIABLE, ONE_THREAD, ClientConfig, Device

INDEX_VARIABLE: Final = "FEDJOB_CLIENT_INDEX"
PER_CLIENT_VARIABLES: Final = (INDEX_VARIABLE, "FEDJOB_CLIENT_NAME")
"""The variables that differ among the clients of one process."""
IDENTITY_VARIABLES: Final = (*PER_CLIENT_VARIABLES, "FEDJOB_CLIENT_GROUP")
MAX_THREADS: Final = 256
THREAD_VARIABLES: Final = (*ONE_THREAD, "VECLIB_MAXIMUM_THREADS")
"""Numbers of threads that libraries read when they are imported. The bits of a result depend on them."""
NUMBA_OCCUPANCY_VARIABLE: Final = "NUMBA_CUDA_LOW_OCCUPANCY_WARNINGS"
"""Numba warns of problems that are too small to keep a GPU busy; there is nothing wrong with them."""


class _Unstated(int):
    """A default value that ``is`` can distinguish from the same number given by the user."""


_ONE_BY_DEFAULT: Final = _Unstated(1)


@dataclass(frozen=True, kw_only=True)
class Settings(ServerSettings):
    """Settings of one client process."""

    port: Annotated[int, NO_OPTION] = CLIENT_PORT
    insecure: bool = False
    """Listen beyond this machine without authentication, and connect to other machines without TLS."""
    index: Annotated[int | None, between(0, 10**6), Parameter(env_var=INDEX_VARIABLE)] = None
    """Index of the client, which selects its part of the data. A server grants the index if no other client has it.
    [default: 0; with --server-url the first free one]"""
    device: Device = Device.AUTO
    """Where to train; auto uses a GPU if there is one, gpu requires it."""
    threads: Annotated[int, between(1, MAX_THREADS), Parameter(show_default=False)] = _ONE_BY_DEFAULT
    """Threads for your own trainer, or for the models cnn and trees. [default: 1; for trees, all cores]"""
    server_urls: Annotated[CommaSeparated, Parameter(name="--server-url", env_var="SERVER_URL")] = ()
    """Aggregator to register with; several addresses of one server are separated by commas. [default: none; with
    --client-url http://127.0.0.1:5000]"""
    server_ca: str | None = None
    """PEM file with the certificate authority that signed the server's certificate. [default: the system's certificate
    authorities]"""
    client_url: Annotated[str | None, Parameter(env_var="CLIENT_URL")] = None
    """URL of this client. The server displays the URL, but does not connect to it."""
    group: str | None = None
    """Client group to join. [default: any that accepts this client]"""
    state_dir: Directory | None = None
    """Directory for the site's audit log (audit.jsonl), key and privacy ledgers, the trainer's state, the layers that
    stay at this client (model.exclude), and the secret by which a server recognises it after a restart. [default: in
    memory; with --server-url one per user and port]"""
    stopped_exit_code: Annotated[int, between(0, 255)] = 0
    """Exit code after SIGTERM; use 143 to report a stopped client as failed."""
    registration_token: Annotated[str | None, NO_OPTION] = None
    """Token that is sent to register."""
    token: Annotated[str | None, NO_OPTION] = None
    """Token that callers of ``/v1`` have to send; ``None`` for no authentication."""
    aggregator_token: Annotated[str | None, NO_OPTION] = None
    """Token that is sent to aggregators."""
    config: Annotated[ClientConfig | None, NO_OPTION] = None
    """The job; ``None`` for a client without one."""
    site: Annotated[SitePolicy, NO_OPTION] = NO_SITE
    """The policy of the site."""
    proxies: Annotated[Mapping[str, Proxy] | None, NO_OPTION] = None
    """Proxies of a member, by the URL of its server."""

    @property
    def tls(self) -> PodTls | None:
        """Credentials of a pod, which only the environment has."""
        return PodTls.read(os.environ)

    def threads_for(self, config: ClientConfig) -> int:
        """Return the threads of a job: by default, all cores for a model whose bits do not depend on that."""
        built_in_model = None if config.trainer else config.model.name
        is_default = self.threads is _ONE_BY_DEFAULT
        if is_default and model_traits(built_in_model).uses_all_cores:
            return usable_cores()
        return int(self.threads)

    def serving_context(self) -> ssl.SSLContext | None:
        """Return the context to serve with; ``None`` outside a pod."""
        tls = self.tls
        return None if tls is None else tls.serving()

    def check(self) -> None:
        """Raise `SettingsError` if the settings cannot be used together."""
        try:
            self.serving_context()
        except TlsError as error:
            raise SettingsError(str(error)) from error
        try:
            RegisterRequest(client_url=self.client_url, group=self.group)  # only to validate the two
        except ValidationError as problem:
            raise SettingsError(first_error(problem.errors())) from None
        if self.server_ca is not None:
            try:
                server_context(self.server_ca)
            except OSError as error:
                raise SettingsError(f"--server-ca {self.server_ca}: has no usable certificate: {error}") from error
        if self.site != NO_SITE and not self.server_urls:
            raise SettingsError("--site, --data and --trainer require --server-url")
        if problem_without_agent := need_of_agent(self.site):  # some rules work only in a federation's agent
            raise SettingsError(problem_without_agent)
        allows_similar_rows = self.site.statistics is not None and self.site.statistics.allow_similar_rows
        has_files = any(entry.path for entry in self.site.data.values())
        if has_files and self.state_dir is None and not allows_similar_rows:
            raise SettingsError("the site has to remember the rows that jobs use; name a folder with --state-dir")
        if self.site.serves_one_job and self.state_dir is None:
            raise SettingsError("the site has to remember the job that it joins; name a folder with --state-dir")
        for url in self.server_urls:
            is_remote = not _is_loopback(_host(url))
            if is_remote and url.startswith("http://") and not self.insecure:
                raise SettingsError(
                    f"{url}: http:// sends tokens and updates unencrypted to another machine; use https://, or allow "
                    f"it with --insecure ({INSECURE_VARIABLE}=1)"
                )

    @property
    def is_open(self) -> bool:
        """True if callers need no token. The registration token is no substitute, since other sites have it too."""
        return self.token is None and (self.registration_token is None or _is_loopback(self.host))

    def accepts(self, token: str | None) -> bool:
        """Return whether callers may use ``/v1`` with a token; compare it in constant time."""
        if self.token is None:
            return self.is_open
        return hmac.compare_digest((token or "").encode("latin-1"), self.token.encode())


def trial_settings(state_dir: Path) -> Settings:
    """Return the settings for trying a trainer, with the threads that it would have in a run.

    All steps of a trial need the same number, because they compare their updates bit by bit.
    """
    text = os.environ.get("FEDJOB_THREADS")
    if not text:
        return Settings(state_dir=state_dir)
    with suppress(ValueError):
        threads = int(text)
        if 1 <= threads <= MAX_THREADS:
            return Settings(state_dir=state_dir, threads=threads)
    raise SettingsError(f"FEDJOB_THREADS must be a whole number from 1 to {MAX_THREADS}, not {text!r}")


def _host(url: str) -> str:
    """Return the host in a server's URL; raise `SettingsError` if the URL is malformed."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if url.startswith(("http://", "https://")) and parts.hostname and parts.port != 0:
            return parts.hostname
    raise SettingsError(f"{url!r} is not a URL: expected http://HOST[:PORT] or https://HOST[:PORT]")


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return host == "localhost"


def state_folder(environment: Mapping[str, str], port: int) -> Path | None:
    """Return the folder of a member, one per user and port; ``None`` if there is no such folder."""
    if port == 0:  # the system picks another port at each start
        return None
    home = environment.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")  # noqa: PTH111 - never fails
    folder = Path(home) / "fedjob" / f"client-{port}"
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError:  # such as in a container
        return None
    return folder


def read_config(environment: Mapping[str, str]) -> ClientConfig | None:
    """Read the job from the environment; return ``None`` if there is none."""
    if not environment.get(CONFIG_VARIABLE):
        return None
    try:
        text = long_variable(environment, CONFIG_VARIABLE)
        config_class = ConfigWithCode if has_code(environment) else ClientConfig
        return config_class.model_validate_json(text)
    except ValidationError as problem:
        raise SettingsError(f"{CONFIG_VARIABLE}: {describe(problem, ClientConfig)}") from None
    except ValueError as problem:
        raise SettingsError(f"{CONFIG_VARIABLE}: {problem}") from None


def prepare_environment(environment: MutableMapping[str, str]) -> None:
    """Set defaults of variables that libraries read when they are imported. Call it before importing NumPy."""
    for name in THREAD_VARIABLES:
        environment.setdefault(name, "1")
    environment.setdefault(HUB_KERNELS_VARIABLE, "NO")
    environment.setdefault(NUMBA_OCCUPANCY_VARIABLE, "0")
    if NUMBA_CACHE_VARIABLE not in environment:
        environment[NUMBA_CACHE_VARIABLE] = str(compiled_code_folder(environment))


def set_identity(environment: MutableMapping[str, str], config: ClientConfig) -> None:
    """Set the client's index, name and group as environment variables for trainers."""
    for name, value in zip(IDENTITY_VARIABLES, (str(config.index), config.name, config.group), strict=True):
        if environment.get(name) != value:  # setting one is slow, and the C library never frees the old value
            environment[name] = value
