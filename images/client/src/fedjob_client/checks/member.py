"""Load a job as a member would, and describe what would leave the site: `fedjob-client check`."""

import math
from collections.abc import Iterator

from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.site import Site
from fedjob_client.tables.rehearsal import rehearse
from fedjob_client.trainer import EvalConfig
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.routes import SERVER_URL
from fedjob_protocol.sums import centred
from fedjob_protocol.tables.summary import UNUSABLE, ColumnSummary, Leak, SiteSummary


def disclosures(site: Site, config: ClientConfig) -> list[str]:
    """Return the lines that describe what a permitted job would learn.

    Raises:
        ClientError: The job would fail at this site.
    """
    as_member = Settings(site=site, server_urls=(SERVER_URL,))  # no connection is opened
    trainer = load_job(config, as_member).trainer
    if isinstance(trainer, BuiltinTrainer) and len(trainer.dataset.test):
        trainer.evaluate(trainer.init(config.seed), EvalConfig(round=0))
    summary = rehearse(trainer)
    columns = ["sent before round 1: the numbers of columns and classes, and the columns' names or their hashes"]
    return [*(_survey(summary) if summary else columns if config.data.name == "csv" else ()), *_rounds(site, config)]


def _survey(summary: SiteSummary) -> Iterator[str]:
    yield "sent before round 1:"
    left_out = f"{summary.without_label} without a label, {summary.incomplete} dropped for gaps"
    yield f"  rows: {summary.rows} to train on, {summary.held_out} held out, {left_out}"
    yield f"  {summary.label.name} (label): {_column(summary.label, summary.min_cell)}"
    if summary.design.positive is not None:
        yield f"  {summary.label.name} (as yes or no): {_column(summary.outcome, summary.min_cell)}"
    for column in filter(None, (summary.time, *summary.columns)):
        yield f"  {column.name}: {_column(column, summary.min_cell)}"
    yield from (f"  note: {note}" for note in summary.notes)


def _column(column: ColumnSummary, cell: int) -> str:
    if column.kind in UNUSABLE:
        return f"only its name and kind ({column.kind.lower()})"
    parts = [f"{level.name!r} in {level.rows} rows" for level in column.levels]
    if column.counted:
        mean, squares = centred(column.counted, column.total, column.squares)
        deviation = math.sqrt(squares / max(column.counted - 1, 1))
        parts.append(f"mean {mean:.4g} and standard deviation {deviation:.4g} of {column.counted} numbers")
        parts += ["which count rare values as the usual one"] if column.is_masked else []
    if column.has_rare or column.is_masked:
        parts.append(f"that some values are withheld (fewer than {cell} rows)")
    if column.leak in (Leak.REPEATS, Leak.SEPARATES):
        parts.append("that it gives the label away")
    return ", ".join([*parts, f"{column.missing} missing"])


def _rounds(site: Site, config: ClientConfig) -> Iterator[str]:
    yield "sent in each round:"
    if config.newton:
        yield "  Newton's sums over the training rows: the loss, one sum for each coefficient, and one for each pair"
        if site.statistics and site.statistics.allow_small_groups:
            yield "  with allowSmallGroups, these can show the values of a row that is alone in its class or category"
    else:
        yield "  an update of the model, and the number of examples"
    allowed = site.report.metrics
    yield f"  metrics: {'all' if allowed is None else ', '.join(allowed) or 'none'}"
    if site.statistics and config.trainer is None:
        condition = "" if allowed is None else ", if report.metrics has all that follow from them"
        groups = f"predictions and outcomes in groups of {site.statistics.min_cell} rows or more"
        yield f"  the sums behind the metrics{condition}; of two classes, {groups}"
