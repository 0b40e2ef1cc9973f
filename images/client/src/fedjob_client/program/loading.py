"""Load a job's trainer, data and model."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._watched import watched_data
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.data.csv_order import column_order
from fedjob_client.data.disclosure import OWN_CLIENT
from fedjob_client.data.downloads import local_data
from fedjob_client.data.shared import SharedData
from fedjob_client.data.table import NotSurveyedError
from fedjob_client.errors import ModelError, RefusedError, SettingsError, TrainerError
from fedjob_client.local._algorithm import import_algorithm
from fedjob_client.local.model_files import LoadedModel, read_model_file
from fedjob_client.local.personal import Folder, Personal, Store
from fedjob_client.local.training import announced_examples
from fedjob_client.program.backend import job_placement
from fedjob_client.settings import Settings
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.tasks.transfer import Transfer, TransferError, open_session
from fedjob_client.trainer import ClientContext, Trainer, load_trainer, make_trainer
from fedjob_protocol.client_api import ModelOrigin
from fedjob_protocol.config import ClientConfig, DataConfig, Role
from fedjob_protocol.tables.summary import TABLE

MODEL_SECONDS: Final = 300.0
"""Time limit for fetching the model to serve. Then the process ends, and is restarted."""

Create: TypeAlias = Callable[[Callable[[], Trainer], ClientContext], Trainer]
"""Runs the construction of a trainer; a host restores the client's state there."""


class JobLoader:
    """Downloads a job's data, imports its trainer and reads its model, once for all clients of a process.

    Raises:
        ClientError: One of them cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings, shared_data: SharedData | None = None) -> None:
        self._settings, self._shared_data = settings, shared_data
        import_algorithm(config, is_member=bool(settings.server_urls))
        self._data = _data_of(config, is_member=bool(settings.server_urls))
        self._data_reads: set[str] = set()
        own = config.trainer
        self._factory = BuiltinTrainer.from_context if own is None else load_trainer(own, config.trainer_path)
        self._model = None
        if config.model_file is not None:
            self._model = read_model_file(config.model_file, config.model_digest)
        elif config.role is Role.SERVER:
            self._model = asyncio.run(_model_to_serve(config, settings))

    def state_folder(self, config: ClientConfig) -> Path | None:
        """Return the folder of a client, if this process has a state directory."""
        root = self._settings.state_dir
        return root.joinpath(config.job_uid, f"client-{config.index}") if root else None

    def load(
        self, config: ClientConfig, columns: tuple[str, ...] | None = None, create: Create = lambda make, _: make()
    ) -> Loaded:
        """Create a client's trainer, which reads its examples in the order of ``columns``.

        Raises:
            ClientError: The trainer or its data cannot be used.
        """
        context = self._context(config)
        if columns and context.column_order:
            context.column_order.adopt(columns)
        store: Store = {}
        if context.state_folder is not None and config.role is Role.TRAINER:
            store = Folder(context.state_folder)
        return Loaded(config, context, partial(self._make, config, context, store, create), self._model)

    def _context(self, config: ClientConfig) -> ClientContext:
        settings = self._settings
        data = self._data.model_copy(update={"partition": config.data.partition})
        return ClientContext(
            index=config.index,
            name=config.name,
            group=config.group,
            seed=config.seed,
            model=config.model,
            data=watched_data(data, self._data_reads) if config.trainer else data,
            device=config.device,
            role=config.role,
            is_member=bool(settings.server_urls),
            threads=settings.threads,
            max_model_bytes=config.max_model_bytes,
            column_order=column_order(config),
            disclosure=settings.site.statistics if settings.server_urls else OWN_CLIENT,
            state_folder=self.state_folder(config),
            shared_data=self._shared_data,
        )

    def _make(self, config: ClientConfig, context: ClientContext, store: Store, create: Create) -> Trainer:
        def make_for(context: ClientContext) -> Trainer:
            return create(partial(self._make_for, config, store, context), context)

        if not _has_table(config, self._model):
            with suppress(NotSurveyedError):  # which shows that a custom trainer means our data set by that name
                trainer = make_for(context)
                if not config.traits.trains:
                    name = config.site_algorithm.name
                    raise RefusedError(f"data: {name} needs a table; offer the file as one in the site's policy")
                return trainer
        if context.disclosure is None:
            raise RefusedError(
                "statistics: a table needs a survey; allow it with `statistics: {}` in the site's policy"
            )
        table = TableTrainer(config.model_copy(update={"data": context.data}), context, make_for, context.disclosure)
        job_placement(config, table)  # tries the GPU, which takes too long for the first request
        return table

    def _make_for(self, config: ClientConfig, store: Store, context: ClientContext) -> Trainer:
        trainer = make_trainer(self._factory, context)
        if config.model.exclude:
            trainer = Personal(trainer, config.model.exclude, seed=config.seed, store=store)
        if config.role is Role.TRAINER:
            announced_examples(trainer)
        elif config.role is Role.EVALUATOR and config.data.name == TABLE and context.dataset is None:
            with suppress(TrainerError):
                announced_examples(trainer)  # a TorchTrainer asks for its data only now
        return trainer


def _data_of(config: ClientConfig, *, is_member: bool) -> DataConfig:
    """Download the data, except for a model server. A custom trainer may open a manifest's URL itself."""
    keeps_url = config.trainer is not None and config.data.name != TABLE and not is_member
    return config.data if keeps_url or config.role is Role.SERVER else local_data(config.data)


def _has_table(config: ClientConfig, model: LoadedModel | None) -> bool:
    """Return whether a model server has a model of tables; its job may know the data by a member's name only."""
    return config.role is Role.SERVER and model is not None and model.preparation is not None


async def _model_to_serve(config: ClientConfig, settings: Settings) -> LoadedModel:
    if config.model_url is None or config.model_digest is None:
        raise SettingsError("a model server needs modelUrl and modelDigest, or modelFile")
    source = ModelOrigin(model_url=config.model_url, digest=config.model_digest, max_model_bytes=config.max_model_bytes)
    async with open_session(settings.aggregator_token, tls=settings.tls) as session:
        transfer = Transfer(session, job_uid=config.job_uid)
        try:
            return await transfer.load_with_retries(source, seconds=MODEL_SECONDS)
        except TransferError as error:
            raise ModelError(f"the model to serve cannot be fetched: {error.message}") from error
