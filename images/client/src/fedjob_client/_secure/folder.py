"""What a party must remember across restarts: its secret, the seals that it has revealed under, and its last update."""

import os
import re
import secrets
from functools import cached_property
from pathlib import Path
from typing import Final, Literal

import xxhash
from filelock import FileLock
from pydantic import Field, ValidationError

from fedjob_client._secure.inputs import Input
from fedjob_client.errors import ClientError, SettingsError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.settings import Spending
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.wire import Message

KEY_FILE: Final = "party.key"
_SEAL: Final = re.compile(r"(\w+ \d+) (sha256:[0-9a-f]{64})")


class SealError(ClientError):
    """A party has revealed for another sum of this round, or cannot tell whether it has."""

    reason = Reason.SEAL_BROKEN


class _Stored(Message):
    context: str
    terms: str | None
    examples: dict[int, int]
    form: Literal["array", "wide", "metrics"]
    spending: Spending | None
    checksum: str
    wide_bytes: int = 0
    reports: dict[int, TrainingReport] = Field(default={})


def kept_secret(folder: Path) -> bytes:
    """Return the secret of the party with this state folder; create it if there is none.

    Raises:
        SettingsError: It is damaged, or cannot be written.
    """
    file = folder / KEY_FILE
    try:
        if not file.exists():
            _create_secret(file)
        text = file.read_bytes().strip()
    except OSError as error:
        raise SettingsError(
            f"{file}: {error.strerror or error}; secure aggregation needs a writable --state-dir"
        ) from error
    if not re.fullmatch(rb"[0-9a-f]{64}", text):
        raise SettingsError(f"{file} is damaged; restore it, or delete it and give the other sites the new key")
    return bytes.fromhex(text.decode())


def _create_secret(file: Path) -> None:
    with FileLock(f"{file}.lock"):  # a second process must not replace a key that the first has shown
        if not file.exists():
            write_durably(file, [secrets.token_hex(32).encode()])


class PartyFolder:
    """The files of one party in one job. Methods raise `OSError`."""

    def __init__(self, path: Path, update_file: Path) -> None:
        self._seals_file, self._update_file = path / "seals", update_file
        self._kept_context: str | None = None

    def check_seal(self, purpose: str, number: int, seal: str) -> None:
        """Raise `SealError` if this party has revealed under another seal."""
        if self._seals.get(f"{purpose} {number}", seal) != seal:
            found = f"this party has revealed for round {number} ({purpose}) with other parties or inputs"
            raise SealError(f"{found}; the difference of two sums would expose one of them")

    def keep_seal(self, purpose: str, number: int, seal: str) -> None:
        """Make a seal durable; raise `SealError` if there is another."""
        self.check_seal(purpose, number, seal)
        name = f"{purpose} {number}"
        if not self._seals_file.exists():
            write_durably(self._seals_file, [])
        with self._seals_file.open("r+b") as stream:
            if name not in self._seals:
                stream.seek(sum(len(f"{key} {value}\n") for key, value in self._seals.items()))  # over a torn line
                stream.write(f"{name} {seal}\n".encode())
                stream.truncate()
                stream.flush()
            os.fsync(stream.fileno())  # also if it is known: an earlier process may have died before this line
        self._seals[name] = seal

    def keep_update(self, given: Input) -> None:
        """Make the input of a training durable, since another training might give other bits."""
        checksum = xxhash.xxh3_128_hexdigest(given.data)
        head = _Stored(
            context=given.context, terms=given.terms, examples=dict(given.examples), form=given.form,
            spending=given.spending, checksum=checksum, wide_bytes=given.wide_bytes, reports=dict(given.reports),
        )  # fmt: skip
        self._kept_context = None  # after an error, the file may have either input
        write_durably(self._update_file, [head.model_dump_json(exclude_defaults=True).encode(), b"\n", given.data])
        self._kept_context = given.context

    def may_have(self, context: str) -> bool:
        """Return whether `update` has to be asked: not if this process has stored the input of another context."""
        return self._kept_context in (None, context)

    def update(self, context: str, terms: str | None) -> Input | None:
        """Return the stored input, if it is whole and belongs to a context and to a site's terms."""
        try:
            with self._update_file.open("rb") as stream:
                head = _Stored.model_validate_json(stream.readline())
                if (head.context, head.terms) != (context, terms):
                    return None
                data = stream.read()
        except (OSError, ValidationError):
            return None
        if xxhash.xxh3_128_hexdigest(data) != head.checksum:
            return None
        return Input(
            context=context,
            terms=terms,
            examples=head.examples,
            form=head.form,
            data=data,
            spending=head.spending,
            wide_bytes=head.wide_bytes,
            reports=head.reports,
        )

    @cached_property
    def _seals(self) -> dict[str, str]:
        """The seals by purpose and round. Nothing was revealed under a last line that has no end."""
        text = self._seals_file.read_bytes().decode(errors="replace") if self._seals_file.exists() else ""
        lines = [_SEAL.fullmatch(line) for line in text.split("\n")[:-1]]
        if not all(lines):
            raise SealError("the list of seals in this party's state folder is damaged; restore it, or start a new job")
        return {line[1]: line[2] for line in lines if line}
