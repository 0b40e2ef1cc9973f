"""List what an algorithm asks a site for in round 1, for ``fedjob-client check``.

The list comes from the algorithm itself, run on this site's rows alone. In a job, the preparation follows from a survey
of all sites.
"""

import math
from collections.abc import Iterator
from contextlib import suppress

from fedjob_client._lifecycle.workload import tables_part
from fedjob_client._training.simulation import run_rounds
from fedjob_client._training.training import checked_params
from fedjob_client._training.wrappers import table_of
from fedjob_client.errors import ClientError, SettingsError
from fedjob_client.trainer import Trainer
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol._steps.loading import load
from fedjob_protocol._steps.query_format import count_of
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError, Channel, Each, Query, State
from fedjob_protocol.config import ClientConfig


def channel_lines(config: ClientConfig, trainer: Trainer) -> Iterator[str]:
    """Yield the algorithm's name and the channels of its first round. Raises `ClientError` if it cannot ask."""
    name = config.site_algorithm.name
    preparation = None
    content = "values" if config.traits.trains else "sums over the rows"
    title = f"{name}'s {content}"
    table = table_of(trainer)
    if table is not None:
        _, preparation = tables_part().survey({"this site": table})
        if preparation is None:
            yield f"{title}; their list depends on the tables of the other sites"
            return
    state = State(model=Tensors.of(checked_params(trainer.init(config.seed))), preparation=preparation)
    try:
        channels = RoundStep(as_algorithm(load(config.site_algorithm)), state, counted={}).layout.channels
    except AlgorithmError as error:
        if preparation is None:  # without a table, the other sites cannot change the outcome
            raise SettingsError(str(error)) from error
        yield f"{title}; with this site's table alone, they cannot be listed: {error}"
        return
    yield f"{title}, and the number of examples:"
    yield from (f"  {key}: {_described(channel)}" for key, channel in channels.items())
    if config.traits.has_queries:
        yield from _query_lines(config, trainer, preparation)
    is_builtin = name in STRATEGIES
    if not is_builtin:
        yield "  that is its own description of round 1; later rounds may ask for more, so read its code"


def _query_lines(config: ClientConfig, trainer: Trainer, preparation: Preparation | None) -> Iterator[str]:
    """Yield the queries of round 1 as they would be with this site alone: each depends on the totals before it."""
    sizes = dict[str, list[int]]()

    def note(query: Query) -> None:
        sizes.setdefault(query.about or "not described", []).append(count_of(query))

    with suppress(AlgorithmError, ClientError):  # the other sites may make up for what this one lacks
        run_rounds(as_algorithm(load(config.site_algorithm)), [trainer], preparation, rounds=1, on_query=note)
    yield f"  and before them its answers to queries{'' if sizes else ', which need the other sites'}"
    for about, counts in sizes.items():
        yield f"    {about} ({len(counts)} in round 1 with this site alone, of at most {max(counts)} integers)"


def _described(channel: Channel) -> str:
    shape = channel.shape
    count = math.prod(shape) if isinstance(shape, tuple | list) else shape
    if count is None:
        size = "the size of the model"
    elif count == 1:
        size = "1 number"
    else:
        size = f"{count} numbers"
    reading = "; read site by site" if isinstance(channel, Each) else ""
    return f"{channel.about or 'not described'} ({size}{reading})"
