"""Store a client's comparison at its site, in a job that must not learn of it."""

from fedjob_client._baseline.kept import KeptRound, rounds_of
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._tables.example_trainer import ExampleTrainer
from fedjob_client._training.model_files import LoadedModel
from fedjob_protocol._records.local_baseline import Baseline
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import value_key


def keep(job: Loaded, model: LoadedModel, number: int, baseline: Baseline) -> None:
    """Store the comparison with the model of a round, at the end of its evaluation; raise `OSError`."""
    config, folder = job.config, job.context.state_folder  # <state directory>/<job>/<client>
    if folder is None:
        raise OSError("start the client with --state-dir")
    assert config.baseline is not None
    listed = config.data.parameters.get("classes") if model.preparation else None
    spelt = {value_key(name): str(name) for name in listed} if isinstance(listed, list | tuple) else {}
    kept = KeptRound(
        job=config.job_name,
        job_uid=config.job_uid,
        site=config.name,
        round=number,
        digest=model.digest,
        baseline=baseline,
        since=job.keeper.since,
        goal=config.baseline.goal,
        classes=tuple(spelt.get(key, key) for key in (model.preparation.classes if model.preparation else ())),
        trains=config.traits.trains,
        has_examples=isinstance(job.trainer, ExampleTrainer),
        generates_text=model_traits(None if config.trainer else config.model.name).generates_text,
    )
    rounds_of(folder.parents[1], config.job_uid, config.index, job.keeper.settings.job_digest).store(kept)
