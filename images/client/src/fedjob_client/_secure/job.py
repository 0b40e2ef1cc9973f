"""A party's view of its job: its clients, and the digests by which it shows the others that they have the same."""

import os
from dataclasses import dataclass
from pathlib import Path

from fedjob_client._datasets.csv_order import ColumnOrder
from fedjob_client._policy.audit import Note
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.mandate import UPDATE_FILE, state_name
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._secure.folder import KEY_FILE, PartyFolder, kept_secret
from fedjob_client._secure.party import Party
from fedjob_client._tasks.turns import Turns
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._privacy.credentials import IDENTITY_VARIABLE
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._tables.csv_columns import hashed
from fedjob_protocol.config import ClientConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class SecureJob:
    """A job with secure sums."""

    config: ClientConfig
    """As the operator has sent it, before a site has put in its files."""
    party: Party
    clients: Turns
    site: SitePolicy
    note: Note
    order: ColumnOrder | None = None
    """For ``csv``: the order of the features that the last task had."""

    @property
    def indices(self) -> range:
        """The party's clients."""
        return range(self.config.index, self.config.index + (self.config.hosts or 1))

    def context(self, purpose: str, number: int, *task: object) -> str:
        """Return the digest of all that the parties of a sum must agree on."""
        config = self.config
        job = config.job_uid, config.seed, config.model, config.algorithm or config.newton, config.privacy
        return digest_of("context", *job, purpose, number, *task)

    def seed(self, number: int, client: int) -> int:
        """Return the seed of a client's training; for a site with a rule, that of its place in the rule's list.

        The server assigns indices. With another one for one site, it would learn the difference of two of its updates.
        """
        if (rule := self.site.require.secure_aggregation) is not None:
            client = list(rule.parties.values()).index(self.party.identity.public)
        return training_seed(seed=self.config.seed, round_number=number, index=client)

    def terms(self, wanted: tuple[str, ...] | None = None) -> str | None:
        """Return the digest that keeps a server from giving a site's peers known data; ``None`` without a rule.

        It covers the order of the features: the one that a task wants, or else the trainer's.
        """
        if (rule := self.site.require.secure_aggregation) is None:
            return None
        data = self.config.data
        part = data.partition and data.partition.model_copy(update={"index": 0})
        columns = (wanted or [*map(hashed, self.order.model.names)]) if self.order else None
        asked = self.config.trainer, data.model_copy(update={"partition": part}), columns
        mandate = mandate_of(self.site)
        code = [mandate.analysis.code] if mandate and mandate.analysis.code else []
        return digest_of("terms", sorted(rule.parties.values()), sorted(set(rule.allow)), *asked, *code)


def site_identity(state_dir: Path) -> IdentityKey:
    """Return the keys of the member with this state folder. Raises `SettingsError`."""
    return IdentityKey(kept_secret(state_dir))


def check_own_key(site: SitePolicy, state_dir: Path | None) -> None:
    """Raise `SettingsError` if a site demands secure sums, but its state folder has none of the listed keys."""
    if (rule := site.require.secure_aggregation) is None:
        return
    has_key = state_dir is not None and (state_dir / KEY_FILE).exists()
    if not (state_dir and has_key and site_identity(state_dir).public in rule.parties.values()):
        found = f"the state folder {state_dir} has {'a key that is not among the parties' if has_key else 'no key'}"
        remedy = "use the --state-dir that `fedjob-client key` was run with, and list that key at every site"
        raise SettingsError(f"require.secureAggregation: {found}; {remedy}")


def party_of(config: ClientConfig, settings: Settings) -> Party | None:
    """Return this process as a party; ``None`` if the job has no secure sums.

    Raises:
        ClientError: It has no state folder, or not the key that its site has listed; or the job could expose it.
    """
    if (secure := secure_aggregation(config.privacy)) is None:
        return None
    if (root := settings.state_dir) is None:
        raise RefusedError("secureAggregation: it needs a state folder; start the client with --state-dir")
    if settings.server_urls and config.hosts is not None:  # its update would be in the sum once for each client
        raise RefusedError("secureAggregation: a member is one client; the job must not set hosts")
    # No job's uid leads to a folder of this form: a server can get those of jobs deleted, by sending further ones.
    seals, own = root / "_seals" / f"job-{config.job_uid}", root / config.job_uid / f"party-{config.index}"
    if settings.server_urls:  # one list of seals, whatever index the server gives it
        mandate = mandate_of(settings.site)
        state = root / state_name(mandate.analysis.config) if mandate else root
        identity, folder = site_identity(root), PartyFolder(seals, state / UPDATE_FILE)
    else:
        given = os.environ.get(IDENTITY_VARIABLE)
        identity, folder = IdentityKey(given.encode() if given else kept_secret(own)), PartyFolder(own, own / "update")
    rule = settings.site.require.secure_aggregation
    if rule is not None and identity.public not in rule.parties.values():
        found = "the site's own key is not among the parties"
        raise RefusedError(f"require.secureAggregation: {found}; add the output of `fedjob-client key` at every site")
    if rule is not None and config.model.exclude:
        found = "a server could spoil the personal layers of a site's peers, and so know their updates"
        raise RefusedError(f"require.secureAggregation: {found}; remove model.exclude")
    if rule is not None and config.traits.keeps_memory:
        found = "a server could spoil the memory that the algorithm keeps at a site's peers, and so know their updates"
        raise RefusedError(f"require.secureAggregation: {found}; use a strategy without memory, such as FedAvg")
    return Party(config.index, identity, folder, secure.min_parties, rule)
