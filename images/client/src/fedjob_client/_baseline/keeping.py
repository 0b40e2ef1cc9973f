"""Store a client's comparison of the federated model with the one that it has trained alone.

Under secure aggregation, the job must not see figures of a single site. So each evaluation writes them to the site's
state directory instead, where ``fedjob-client compare`` reads them.
"""

from fedjob_client._baseline.kept import KeptRound, rounds_of
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._training.model_files import LoadedModel
from fedjob_protocol._records.local_baseline import Baseline
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import value_key


def keep(job: Loaded, model: LoadedModel, number: int, baseline: Baseline) -> None:
    """Store the comparison with the model of a round, at the end of its evaluation; raise `OSError`."""
    config = job.config
    folder = job.context.state_folder  # <state directory>/<job>/<client>
    if folder is None:
        raise OSError("start the client with --state-dir")
    assert config.baseline is not None
    builtin_model = None if config.trainer else config.model.name
    kept = KeptRound(
        job=config.job_name,
        job_uid=config.job_uid,
        site=config.name,
        round=number,
        digest=model.digest,
        baseline=baseline,
        since=job.keeper.since,
        goal=config.baseline.goal,
        classes=_class_names(job, model),
        trains=config.traits.trains,
        has_examples=job.table is not None and job.table.has_examples,
        generates_text=model_traits(builtin_model).generates_text,
    )
    state_dir = folder.parents[1]
    rounds_of(state_dir, config.job_uid, config.index, job.keeper.settings.job_digest).store(kept)


def _class_names(job: Loaded, model: LoadedModel) -> tuple[str, ...]:
    """Return the classes of a model, spelt as in the manifest if that lists them."""
    if model.preparation is None:
        return ()
    listed = job.config.data.parameters.get("classes")
    spellings = {value_key(name): str(name) for name in listed} if isinstance(listed, list | tuple) else {}
    return tuple(spellings.get(key, key) for key in model.preparation.classes)
