"""The log of committed rounds: one line of JSON for each, in the aggregator's folder.

A record is appended once its round's evaluation has arrived or has been given up. Reports, the command line and standby
aggregators read the log through the API.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from fedjob_aggregator._storage.disk import Disk, write_all
from fedjob_protocol._storage.job_folder import (
    line_ends,
)
from fedjob_protocol._tables.summary import Basis
from fedjob_protocol.aggregator_api import (
    RoundRecord,
)

MAX_PAGE_BYTES: Final = 4 << 20
"""Largest page, unless a single line is longer."""


class RoundLogFile:
    """All committed rounds, one line each, beginning with round 0.

    One thread writes; any thread may read, since lines never change, though a standby may remove the last ones. An
    incomplete last line is the trace of a crash and is removed.

    Raises:
        FolderError: ``CheckpointLost``: a line is damaged or a round is missing.
        OSError: The file cannot be read or written.
    """

    def __init__(self, path: Path, disk: Disk) -> None:
        self._disk = disk
        self._path = path
        self._ends = self._load()
        """For each round, the offset in the file after its line."""
        self._newest: RoundRecord | None = None
        """The record that was appended last, which the next commit reads again."""
        self._surveyed_rows: int | None = None

    @property
    def last_round(self) -> int:
        """The last round in the log, or -1."""
        return len(self._ends) - 1

    def append(self, record: RoundRecord) -> None:
        """Append the next round durably, unless it is there already.

        Raises:
            OSError: It could not be written; the log is unchanged.
        """
        if record.round <= self.last_round:
            return
        assert record.round == self.last_round + 1
        line = record.model_dump_json(by_alias=True).encode() + b"\n"
        with self._path.open("r+b", buffering=0) as file:
            file.seek(self._end)
            try:
                write_all(file.write, line)
                self._disk.sync(file.fileno())
            except OSError:
                file.truncate(self._end)
                raise
        self._newest = record
        self._ends.append(self._end + len(line))

    def truncate(self, last_round: int) -> None:
        """Remove all lines after ``last_round`` durably; -1 removes all.

        Raises:
            OSError: The file could not be changed.
        """
        if last_round >= self.last_round:
            return
        ends = self._ends[: last_round + 1]
        with self._path.open("r+b", buffering=0) as file:
            file.truncate(ends[-1] if ends else 0)
            self._ends = ends
            self._newest = None
            self._surveyed_rows = None
            self._disk.sync(file.fileno())

    def record(self, round_number: int) -> RoundRecord | None:
        """Return the record of a round, if it is in the log."""
        if not 0 <= round_number <= self.last_round:
            return None
        return RoundRecord.model_validate_json(self._line(round_number))

    def surveyed_rows(self) -> int | None:
        """Return the number of rows in the survey of round 0, if any. Call it in the thread that writes."""
        if self._surveyed_rows is None:  # each commit asks, and the record is long
            first = self.record(0)
            if first and first.survey:
                designs = [site.summary.design for site in first.survey.sites]
                is_masked = first.survey.basis is Basis.TOTALS
                if any(design.clearance or (design.has_formula and is_masked) for design in designs):
                    return None  # the sites hide their numbers of rows, so only their fingerprints show a change
                self._surveyed_rows = sum(site.summary.rows for site in first.survey.sites)
        return self._surveyed_rows

    def records(self, since: int, needs: Callable[[bytes], bool]) -> Iterator[RoundRecord]:
        """Yield the records from round ``since`` on. To save parsing, lines that fail ``needs`` may be left out."""
        for number in range(since, self.last_round + 1):
            newest = self._newest
            if newest is not None and newest.round == number:
                yield newest
                continue
            line = self._line(number)
            if needs(line):
                yield RoundRecord.model_validate_json(line)

    def page(self, since: int, limit: int) -> tuple[list[bytes], bool]:
        """Return at most ``limit`` lines from round ``since`` on, and whether there are more."""
        lines: list[bytes] = []
        size = 0
        last = self.last_round  # another thread may append in the meantime
        for number in range(since, min(since + limit, last + 1)):
            line = self._line(number)
            size += len(line)
            if lines and size > MAX_PAGE_BYTES:
                break
            lines.append(line)
        has_more = since + len(lines) <= last
        return lines, has_more

    @property
    def _end(self) -> int:
        return self._ends[-1] if self._ends else 0

    def _line(self, number: int) -> bytes:
        begin = self._ends[number - 1] if number else 0
        with self._path.open("rb", buffering=0) as file:
            file.seek(begin)
            return file.read(self._ends[number] - begin - 1)  # without the newline

    def _load(self) -> list[int]:
        """Return the ends of the complete lines, and cut off an incomplete one."""
        ends = line_ends(self._path)
        end = ends[-1] if ends else 0
        with self._path.open("ab") as file:
            if file.tell() > end:
                file.truncate(end)
                self._disk.sync(file.fileno())
        return ends
