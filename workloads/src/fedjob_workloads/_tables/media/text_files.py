"""Read a file of texts, for training and predictions alike. No error quotes a text.

This is the entry of the data set ``texts``, for JSONL, tables and plain lines. `list_texts` checks every example, and
returns a `Listing` with labels and hashes; `read_texts` returns the inputs of a prediction. A member's policy limits
the columns, through an `Offer`. ``offer.chosen`` has the parameters that the job has set.
"""

import logging
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import numpy as np

from fedjob_client._datasets.examples import LazyExamples
from fedjob_client._datasets.hashing import key_of
from fedjob_client._datasets.offer import Offer
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, DataError, SettingsError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.media.chat_messages import NoExampleError
from fedjob_workloads._tables.media.data_sets import TextsParameters
from fedjob_workloads._tables.media.json_lines import Lines, in_utf8, json_lines, start_of
from fedjob_workloads._tables.media.label_warnings import Fault
from fedjob_workloads._tables.media.listing import Listing
from fedjob_workloads._tables.media.records import Records
from fedjob_workloads._tables.media.text_forms import (
    ESSENTIAL,
    USUAL_NAMES,
    Example,
    Examples,
    named_form,
    parts_of,
    teaches,
    usual_form,
    with_companions,
)
from fedjob_workloads._tables.media.unused_columns import naming_keys, with_unused_columns
from fedjob_workloads._tables.reading.reader import naming
from fedjob_workloads._tables.reading.table import Table

_NAME_THEM: Final = "name it in data.parameters.text, or use prompt and answer, or messages"
_log = logging.getLogger(__name__)


def read_texts(path: Path | bytes, parameters: Mapping[str, Any]) -> LazyExamples:
    """Return every row of a file or of its content as an input. Labels and answers need not be there.

    Args:
        path: JSONL, a table, or a ``.txt`` file with a text in each line.
        parameters: The job's ``data.parameters``. Without the columns that they name, the usual names are used.

    Raises:
        ClientError: The file cannot be read, lacks the columns, or has a text beyond ``maxCharacters``.
    """
    settings = read_parameters(TextsParameters, parameters, where="data.parameters", error=DataError)
    named = {role: name_key(name) for role, name in named_form(settings).items()}
    if isinstance(path, Path) and _has_plain_lines(path, settings, [*named.values()]):
        listing = _plain_lines(path, settings)
        return LazyExamples(listing.read, np.arange(listing.table.rows))
    records = Records(path, settings, offer=None, names=[*named.values(), *USUAL_NAMES], nested=ESSENTIAL)
    form = with_companions({role: key for role, key in named.items() if key in records.keys}, records.keys)
    has_inputs = bool(form.keys() - {"answer"})
    if not has_inputs:
        form = usual_form(records.keys, has_label=settings.label is not None, needs_answer=False) or {}
    if not form:
        raise records.lacks(f"{next(iter(named.values()), 'text')!r} with the inputs", "rename its column")
    form = _with_tools(records, form)
    read = Examples(records.cells([records.key(key, role) for role, key in form.items()]), form)
    _scan(read, records.rows, records.name, records.line_of, settings.max_characters)
    return LazyExamples(read, np.arange(records.rows))


def list_texts(path: Path, settings: TextsParameters, offer: Offer | None, *, only_held_out: bool = False) -> Listing:
    """Check every example of a file; raise `ClientError` if one cannot be used.

    With ``only_held_out``, the file need not have the column of the split.
    """
    named = named_form(settings)
    roles = [settings.label, settings.group, settings.user, settings.split]
    names_a_column = bool(named) or any(name is not None for name in roles)
    if not names_a_column and _has_plain_lines(path, settings, names=[]):
        return _plain_lines(path, settings)
    content_names = named.values() or USUAL_NAMES
    records = Records(path, settings, offer, names=[*content_names, *roles], nested=ESSENTIAL)
    form = _form(records, settings, is_member=offer is not None)
    label = None if settings.label is None else records.key(settings.label, "label")
    group = None if settings.group is None else records.key(settings.group, "group")
    if label is not None and label in (*form.values(), group):
        raise SettingsError(f"data.parameters.label: column {label!r} is also the text or the group; name another")
    read = Examples(records.cells([records.key(key, role) for role, key in form.items()]), form)
    keys, is_usable = _scan(read, records.rows, records.name, records.line_of, settings.max_characters)
    empty = np.flatnonzero(~is_usable)
    if len(empty):
        lines = shortened([records.line_of(int(row)) for row in empty[:6]], 5)
        _log.warning("%s: %d examples have no text or no answer; the first are in lines %s", path, len(empty), lines)
    notes = [f"the {role} is column {key!r} (data.parameters)" for role, key in form.items() if role not in named]
    table, column = records.labelled(label, notes)
    groups = None if group is None else records.groups(group)
    table = replace(table, users=records.users(settings.user, [label, group, *form.values()]))
    split = records.split_key(is_optional=only_held_out)
    used = [*form.values(), *(name_key(name) for name in roles if name is not None)]
    essential = () if "text" in form else ESSENTIAL  # columns such as `system` matter only for prompts and chats
    seeks_split = split is None and not only_held_out
    table = with_unused_columns(table, records, used, seeks_split=seeks_split, essential=essential)
    if read.unused_keys:
        problem = naming_keys("the messages have keys that are not used", read.unused_keys, records)
        line = f"{problem}; work them into the content, or remove them"
        marks_answers = "weight" in read.unused_keys  # in OpenAI's format, 0 means that an answer is not to be learned
        table = replace(table, warnings=(*table.warnings, Fault(line) if marks_answers else line))
    listing = Listing(
        table=table, label=column, read=read, keys=keys, groups=groups, has_patients=bool(group), is_usable=is_usable
    )
    return listing.with_split(records.split(split, [label, group, *form.values()]))


def _form(records: Records, settings: TextsParameters, *, is_member: bool) -> dict[str, str]:
    """Return the keys of the columns with the content, by role.

    A column of context or tools joins those that the parameters name, except at a member, which has not offered it.
    """
    named = {role: records.key(name, role) for role, name in named_form(settings).items()}
    if named:
        roles = {name_key(name) for name in (settings.group, settings.user, settings.split) if name is not None}
        return named if is_member else _with_tools(records, with_companions(named, set(records.keys) - roles))
    usual = usual_form(records.keys, has_label=settings.label is not None, needs_answer=True)
    if usual is None:
        raise records.lacks("with a usual name for texts", _NAME_THEM)
    return _with_tools(records, usual)


def _with_tools(records: Records, form: dict[str, str]) -> dict[str, str]:
    """Add the column ``tools`` to a form whose first prompt or answer is a list of messages."""
    if "prompt" not in form or "tools" not in records.keys or "tools" in form.values() or not records.rows:
        return form
    cells = records.cells([*form.values()])
    return {**form, "tools": "tools"} if Examples(cells, form).message_lists(cells(0)) else form


def _scan(
    read: Iterable[Example], rows: int, name: str, line_of: Callable[[int], int], max_characters: int
) -> tuple[Array, Array]:
    """Return a hash of each example, and whether it can be learnt from."""
    keys = np.empty(rows, np.uint64)
    is_usable = np.empty(rows, bool)
    examples = iter(read)
    for row in range(rows):
        try:
            example = next(examples)
        except NoExampleError as error:
            raise ColumnError(f"{name}: line {line_of(row)} {error}{error.detail}", f"an example {error}") from None
        parts = parts_of(example)
        size = sum(map(len, parts))
        if size > max_characters:
            limit = f"the limit is {max_characters:,}; divide it, or raise data.parameters.maxCharacters"
            problem = f"{name}: line {line_of(row)} has {size:,} characters"
            raise ColumnError(f"{problem}, {limit}", f"an example has too many characters, {limit}")
        keys[row] = key_of("\0".join(parts).replace("\r\n", "\n"))
        is_usable[row] = teaches(example)
    return keys, is_usable


def _has_plain_lines(path: Path, settings: TextsParameters, names: list[str]) -> bool:
    """Return whether a file has a text in each line, although tables are called ``.txt`` too."""
    is_table = settings.columns or settings.header or settings.delimiter
    is_txt = path.name.lower().removesuffix(".gz").endswith(".txt")
    if is_table or not is_txt or not path.is_file():
        return False
    with naming(str(path)):
        if json_lines(path, settings.encoding):
            return False
        first_line, _, _ = start_of(in_utf8(path, settings.encoding)).decode(errors="replace").partition("\n")
    first_keys = (name_key(cell.strip('"\r')) for cell in re.split("[\t,;|]", first_line))
    has_header = any(key in names or key in USUAL_NAMES for key in first_keys)
    return not has_header


def _plain_lines(path: Path, settings: TextsParameters) -> Listing:
    with naming(str(path)):
        lines = Lines(in_utf8(path, settings.encoding))
        rows = sum(1 for _ in lines)
        if not rows:
            raise DataError("is empty; expected a text in each line")
    line_of = lines.numbers.__getitem__
    notes = ("each line is taken for a text (data.parameters.header)",)
    keys, is_usable = _scan(lines, rows, str(path), line_of, settings.max_characters)
    table = Table(source=str(path), rows=rows, columns={}, keys=(), has_header=True, notes=notes, line_of=line_of)
    return Listing(table=table, label=None, read=lines, keys=keys, groups=None, is_usable=is_usable)
