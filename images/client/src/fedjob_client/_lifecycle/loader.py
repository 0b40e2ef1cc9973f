"""Import a job's trainer, and create it for a client.

A process has one `TrainerLoader` for its job. A single client calls `load` once; a host does so for each call. `load`
returns a `Loaded` job, whose trainer is wrapped where needed: in `Personal` for layers that stay at the client, and in
`SurveyedTrainer` for data that need a survey before the trainer can exist.
"""

import copy
import hashlib
import os
import sys
import weakref
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import Path
from types import ModuleType
from typing import Final, Self

from fedjob_client._datasets.column_order import column_order
from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.shared import SharedData
from fedjob_client._files.folders import switch_client
from fedjob_client._instrumentation.watched_settings import watched_data
from fedjob_client._lifecycle.base_cache import BaseCache
from fedjob_client._lifecycle.generators import AfterImport, FirstStates
from fedjob_client._lifecycle.identity import hosting_problem, identity_reads
from fedjob_client._lifecycle.keeper import StateKeeper, StateSettings
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.model_signature import MeaningTracker
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._lifecycle.source_code import code_folders, read_script, top_level_name
from fedjob_client._lifecycle.state_files import Step
from fedjob_client._lifecycle.stateless import Stateless, not_kept
from fedjob_client._lifecycle.workload import built_in_factory, data_part
from fedjob_client._policy.examples import ExampleOffer
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.mandate import ALONE, state_name
from fedjob_client._remote.shared_memory import use_disk
from fedjob_client._scripts.trainer import ScriptTrainer, check_script_job, script_file
from fedjob_client._training.algorithm import import_algorithm
from fedjob_client._training.model_files import LoadedModel, read_model_file
from fedjob_client._training.personal import Folder, Personal, Store
from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client._training.training import announced_examples
from fedjob_client.errors import RefusedError, TrainerError
from fedjob_client.settings import Settings, set_identity
from fedjob_client.trainer import ClientContext, Trainer, TrainerFactory, load_trainer, make_trainer
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol._tables.summary import SURVEYED, TABLE
from fedjob_protocol._user_code.workspace import own_path
from fedjob_protocol.config import ClientConfig, DataConfig, Role

EVALUATOR_FOLDER: Final = "evaluator"
MAX_KNOWN_CLIENTS: Final = 2048
"""The most clients whose settings a host keeps, since making them anew takes a tenth of a small training."""
_OUTSIDE_DIGEST: Final = {
    *("job_uid", "job_name", "project", "role", "index", "name", "group", "clients", "hosts", "stateless"),
    *("seed", "epochs", "local_steps", "training", "group_training", "baseline", "newton", "algorithm"),
    *("model", "model_file", "model_digest", "model_url", "max_model_bytes", "columns", "class_names"),
    *("trainer_path", "device", "startup_seconds", "same_rows"),
}
"""The fields that may change while a member keeps its state. Taking one out would void stored states."""

_IMPORTS: Final = weakref.WeakKeyDictionary[ModuleType, tuple[AfterImport, dict[str, str]]]()
"""The seeds that the import of a module has set, and the identity that it has read. A member's next job finds the
module imported."""


class TrainerLoader:
    """Downloads a job's data, imports its trainer and reads its model file, once for all clients of a process.

    Args:
        config: The job, as the first client has it.
        settings: The settings of the process.
        shared_data: Given by a host, which drops each trainer after its call.

    Raises:
        ClientError: The data, the trainer or the model file cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings, shared_data: SharedData | None = None) -> None:
        self._settings = settings
        self._shared_data = shared_data
        self._is_host = shared_data is not None
        self._is_member = bool(settings.server_urls)
        self._is_private = bool(config.privacy and config.privacy.differential)
        first_states = FirstStates(config.seed, is_private=self._is_private)
        self.profile = TrainerProfile(first_states, modules=partial(own_modules, config))
        self.profile.keeps_nothing = config.trainer is None
        self.bases = BaseCache(self.profile)
        self.hosting_problem: str | None = None
        """Why several clients cannot share this import."""

        set_identity(os.environ, config)
        self._data = _data_of(config, is_member=self._is_member)
        self._provenance = self._track(config, self._data)
        self.profile.code = self._provenance.told.trainer_fingerprint or ""
        self._data_reads: set[str] = set()
        """The fields of the data's settings that the user's trainers have read."""
        self._factory = self._import_code(config)
        use_disk(is_sharded=False)  # an earlier job of this process may have been
        self._has_script = config.trainer is not None and is_script(config.trainer)
        self._model = None if self._has_script else _model_of(config)
        trains_alone = config.baseline and config.traits.trains
        has_state = config.model.exclude or config.traits.keeps_memory or trains_alone
        self._declares_state = config.role is Role.TRAINER and bool(has_state)

    def for_data_of(self, config: ClientConfig) -> Self:
        """Return a loader with the same trainer and base, for a client of the job that has other data."""
        other = copy.copy(self)
        data = _data_of(config, is_member=self._is_member)
        other._data = data  # noqa: SLF001 - our own
        other._provenance = self._track(config, data)  # noqa: SLF001
        return other

    def state_folder(self, config: ClientConfig) -> Path | None:
        """Return the folder of a client, if this process has a state directory."""
        root = self._settings.state_dir
        mandate = mandate_of(self._settings.site)  # the approved job, if a site's agent has started this member
        job = state_name(mandate.analysis.config) if mandate else config.job_uid
        return _client_folder(root, job, config.index) if root else None

    def load(
        self,
        config: ClientConfig,
        columns: tuple[str, ...] | None = None,
        step: Step | None = None,
    ) -> Loaded:
        """Create a client's trainer, which reads its examples in the order of ``columns``; on a host, for a ``step``.

        Raises:
            ClientError: The trainer or its data cannot be used.
        """
        set_identity(os.environ, config)
        switch_client(config)
        loaded = self._loaded(config, self.context(config), columns, step)
        may_have_state = config.trainer or config.model.exclude  # built-in trainers keep only personal layers
        if config.baseline and may_have_state:
            loaded.load_twin = partial(self._load_twin, config)
        if not self._is_host and config.role is not Role.SERVER:
            loaded.meaning.announced(loaded.trainer)  # hashes the base here, where it holds up no request
        self._provenance.settle()  # hashes the data files, which the constructor may have downloaded
        return loaded

    def _load_twin(self, config: ClientConfig, columns: tuple[str, ...] | None, step: Step | None) -> Loaded:
        """Load the job a second time, with a separate state, for the model that the client trains alone."""
        context = self.context(config)
        if context.state_folder is not None:
            context = replace(context, state_folder=context.state_folder / ALONE)
        return self._loaded(config, context, columns, step)

    def _loaded(
        self,
        config: ClientConfig,
        context: ClientContext,
        columns: tuple[str, ...] | None,
        step: Step | None,
    ) -> Loaded:
        """Assemble a client's job: the keeper of its state, and the function that creates its trainers."""
        if columns and context.column_order:
            context.column_order.adopt(columns)
        store: Store = {}  # of the personal layers
        if context.state_folder is not None and config.role is Role.TRAINER:
            store = Folder(context.state_folder)
        keeper = StateKeeper(config.index, self.profile, self._state_settings(config, context, store))
        keeper.begin(step)
        meaning = MeaningTracker(hides_names=context.is_member or config.privacy is not None)

        def make_for(context: ClientContext) -> Trainer:
            construct = partial(self._new_trainer, config, store, context, meaning)
            return keeper.create(partial(keeper.construct, construct))

        make = partial(self._make, config, context, make_for)
        loaded = Loaded(config, context, make, self._model, keeper, self._provenance, meaning)
        if self._has_script:  # only its start tells whether the model has to be kept on disk
            loaded.model = _model_of(config)
        return loaded

    def _track(self, config: ClientConfig, data: DataConfig) -> ProvenanceTracker:
        return ProvenanceTracker(config, data, self._settings)

    def _import_code(self, config: ClientConfig) -> TrainerFactory:
        """Import the job's trainer and algorithm, and return the factory of the trainer."""
        factory = self._factory_for(config)
        import_algorithm(config, is_member=self._is_member)  # last: it may be in the trainer's module
        return self.bases.wrap(factory) if self._is_host else factory

    def _factory_for(self, config: ClientConfig) -> TrainerFactory:
        if config.trainer is None:
            return built_in_factory(config)
        if not is_script(config.trainer):
            return self._import(config.trainer, config)
        check_script_job(config)
        self.hosting_problem = f"trainer {config.trainer} is a script, which needs a process for each client"
        find_file = _unchanged_script(config.trainer, config.trainer_path)
        return partial(ScriptTrainer, config.model_copy(update={"data": self._data}), find_file)

    def _import(self, reference: str, config: ClientConfig) -> TrainerFactory:
        """Import a user's trainer, and note which generators its module seeds and which identity it reads."""
        first_states = self.profile.first_states
        with first_states.importing(), identity_reads() as reads:
            factory = load_trainer(reference, config.trainer_path)
        module_name, _, _ = reference.partition(":")
        module = sys.modules.get(module_name)
        if isinstance(module, ModuleType):
            # If an earlier job has imported the module, nothing has run above, and that job's record counts.
            first_states.after_import, reads = _IMPORTS.setdefault(module, (first_states.after_import, reads))
        self.hosting_problem = hosting_problem(reference, reads)
        client_count = config.hosts or 1
        if self.hosting_problem and client_count > 1:
            raise TrainerError(f"{self.hosting_problem}; or set clientsPerPod: 1")
        for name, value in reads.items():
            if os.environ[name] != value:
                raise TrainerError(
                    f"trainer {reference} has read {name}={value} on import, but in this job it is {os.environ[name]}; "
                    "read it in the constructor, or restart the client"
                )
        return factory

    def _state_settings(self, config: ClientConfig, context: ClientContext, layers: Store) -> StateSettings:
        folder = context.state_folder
        is_temporary = os.environ.get(TEMPORARY_STATE_VARIABLE) == "1"
        is_trainer = config.role is Role.TRAINER
        if is_temporary and is_trainer and (self._declares_state or secure_aggregation(config.privacy)):
            raise not_kept()
        if is_temporary and not self._is_host:
            folder = None  # no other process would read the files
        if config.stateless:  # no step may find what an earlier one has left, or it would matter which host ran that
            return StateSettings(
                is_dropped=self._is_host, is_private=self._is_private, stateless=Stateless(context.state_folder)
            )
        if folder and not is_trainer:  # it would otherwise share the folder of the client with its index
            folder = folder.with_name(EVALUATOR_FOLDER)
        return StateSettings(
            folder=folder,
            is_temporary=is_temporary and is_trainer,
            has_values=is_trainer or not is_temporary,
            is_dropped=self._is_host and folder is not None,
            is_declared=self._declares_state,
            layers=layers if config.model.exclude else None,
            is_private=self._is_private,
            job_digest=job_digest(config) if context.is_member else "",
            is_approved=self._is_approved(),
        )

    def _is_approved(self) -> bool:
        """Return whether a site has approved the job. The loader of a training pod learns that in another way."""
        return mandate_of(self._settings.site) is not None

    def context(self, config: ClientConfig) -> ClientContext:
        """Return a new context of a client."""
        settings = self._settings
        data = self._data
        if data.partition is not config.data.partition:  # the clients of a host have different parts of the same data
            data = data.model_copy(update={"partition": config.data.partition})
        if data.path and data.name not in DATA_SETS and (copied := own_path(Path(data.path))) != Path(data.path):
            data = data.model_copy(update={"path": str(copied)})
        return ClientContext(
            index=config.index,
            name=config.name,
            group=config.group,
            seed=config.seed,
            model=config.model,
            data=watched_data(data, self._data_reads) if config.trainer else data,
            device=config.device,
            role=config.role,
            is_member=self._is_member,
            threads=settings.threads_for(config),
            max_model_bytes=config.max_model_bytes,
            column_order=column_order(config),
            disclosure=settings.site.statistics if self._is_member else OWN_CLIENT,
            state_folder=self.state_folder(config),
            shared_data=self._shared_data,
            same_rows=config.same_rows,
            known_clients=config.clients or config.index + 1,
        )

    def _make(
        self, config: ClientConfig, context: ClientContext, make_for: Callable[[ClientContext], Trainer]
    ) -> Trainer:
        """Create the trainer; for data that need a survey, the wrapper that will create it afterwards."""
        offer = offer_of(config.data)  # the site's conditions for these data
        if isinstance(offer, ExampleOffer) and offer.objection:  # against reading them as our images or texts
            make_for = partial(_without_data_set, make_for, offer.objection)
        # Only a model server's file tells its kind of data, since the job may call them by a name from a policy.
        served = self._model.preparation if config.role is Role.SERVER and self._model else None
        if served is None:
            # The constructor raises this if it asks for a table, images or texts. The name of the data would not
            # tell, since a custom trainer may read its own files under any name.
            with suppress(NotSurveyedError):
                trainer = make_for(context)
                if not config.traits.trains:
                    name = config.site_algorithm.name
                    raise RefusedError(f"data: {name} needs a table; offer the file as one in the site's policy")
                return trainer
        data_set = config.data.name if served is None else served.design.data_set or TABLE
        local_config = config.model_copy(update={"data": context.data})
        return data_part(data_set).surveyed_trainer(data_set, local_config, context, make_for, self._provenance)

    def _new_trainer(
        self, config: ClientConfig, store: Store, context: ClientContext, meaning: MeaningTracker
    ) -> Trainer:
        """Call the constructor, and let the trainer read its data, so that errors show before the first round."""
        trainer = make_trainer(self._factory, context)
        if config.model.exclude:
            trainer = Personal(trainer, config.model.exclude, seed=config.seed, store=store)
        # The order of a csv's columns comes with the first task, so the evaluator must not read that file yet.
        reads_held_out = config.role is Role.EVALUATOR and context.column_order is None
        with meaning.watching_new(trainer, evaluates=reads_held_out):
            if config.role is Role.TRAINER:
                announced_examples(trainer)
        awaits_survey = config.data.name in SURVEYED and context.dataset is None
        if config.role is Role.EVALUATOR and awaits_survey:
            with suppress(TrainerError):
                announced_examples(trainer)  # a TorchTrainer asks for its data only here, and raises NotSurveyedError
        return trainer


def _without_data_set(make: Callable[[ClientContext], Trainer], objection: str, context: ClientContext) -> Trainer:
    """Create a site's own trainer, but refuse before anything is read if it asks for the built-in data set."""
    try:
        return make(context)
    except NotSurveyedError:  # the first request for such a data set always raises this
        raise RefusedError(objection) from None


def _unchanged_script(reference: str, trainer_path: str | None) -> Callable[[], Path]:
    """Return a function that gives a script's file, as long as its code has the fingerprint that the job was told."""
    file = script_file(reference, trainer_path)
    read = partial(read_script, file, code_folders(trainer_path))
    first = read()

    def find_file() -> Path:
        if read() != first:
            raise TrainerError(f"trainer {reference}: its code has changed; undo that, or restart the client")
        return file

    return find_file


@lru_cache(maxsize=MAX_KNOWN_CLIENTS)
def _client_folder(root: Path, job: str, index: int) -> Path:
    return root.joinpath(job, f"client-{index}")


def job_digest(config: ClientConfig) -> str:
    """Identify a member's job. The server chooses its id, and must not carry one data set's state over to another."""
    job = config.as_begun().model_dump_json(exclude=_OUTSIDE_DIGEST, exclude_defaults=True)
    return hashlib.sha256(job.encode()).hexdigest()


def _model_of(config: ClientConfig) -> LoadedModel | None:
    if config.model_file is None:
        return None
    max_bytes = None if config.role is Role.SERVER else config.max_model_bytes  # it may serve personal layers too
    return read_model_file(config.model_file, config.model_digest, max_bytes)


def _data_of(config: ClientConfig, *, is_member: bool) -> DataConfig:
    """Download the data, except for a model server. A custom trainer may open a manifest's URL itself."""
    keeps_url = config.trainer is not None and config.data.name != TABLE and not is_member
    if keeps_url or config.role is Role.SERVER:
        return config.data
    return local_data(config.data)


def own_modules(config: ClientConfig) -> list[ModuleType]:
    """Return the imported modules of the trainer's package, and those that come from its folders."""
    trainer_module, _, _ = (config.trainer or "").partition(":")
    packages = {top_level_name(trainer_module)}
    imported = {top_level_name(name) for name in list(sys.modules)}
    for folder in code_folders(config.trainer_path):
        for name in imported:
            if (folder / f"{name}.py").is_file() or (folder / f"{name}/__init__.py").is_file():
                packages.add(name)
    return [module for name, module in list(sys.modules.items()) if top_level_name(name) in packages]


def trainer_class(config: ClientConfig) -> type | None:
    """Return the class of a job's own trainer; ``None`` for a built-in model, or if a function creates it."""
    if is_script(config.trainer):
        return ScriptTrainer
    factory = load_trainer(config.trainer, config.trainer_path) if config.trainer else None
    return factory if isinstance(factory, type) else None
