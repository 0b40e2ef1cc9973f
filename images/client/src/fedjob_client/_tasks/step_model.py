"""Choose the form in which a step downloads its model.

*Halves* are tensors that travel in 16 bits. They are used where the job's digest stays the same: the arrays go to no
code but fedjob's own, which would round them anyway, and the answer is the plain update of one client.
"""

from fedjob_client._adapter import adapter_of
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm
from fedjob_client._tasks.turns import Turns
from fedjob_protocol._numerics.halves import Halves
from fedjob_protocol._numerics.tensors import DType
from fedjob_protocol._privacy.settings import PrivacyUnit, differential, secure_aggregation
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import UpdateType


def form_for(config: ClientConfig, turns: Turns, task: StepTask) -> ModelForm:
    """Return the form of a step's model."""
    if task.destination is not None and task.round == 0:  # the model is that of model.initFrom
        return CHECKPOINT
    halves = _halves(turns.clients, task) if isinstance(turns.clients, Loaded) else {}
    is_party = secure_aggregation(config.privacy) is not None
    return ModelForm(
        halves=halves,
        needs_digest=is_party and not halves,  # a file in 16 bits has no digest, so a party signs its `view`
        is_signed=is_party,
        keeps_last=turns.script is None,  # for predictions, which a script does not serve
    )


def _halves(job: Loaded, task: StepTask) -> Halves:
    config = job.config
    adapter = adapter_of(job.current_trainer)
    if ("evaluate" if task.destination is None else "train") not in adapter.only_reads:
        return {}
    halves = adapter.halves
    training = task.config or config.training
    has_own_loop = differential(config.privacy, PrivacyUnit.RECORD)
    # The tensors that Float16 rounds depend on the signs in the model, and float16 loses those of tiny values.
    needs_signs = training and training.update_type is UpdateType.FLOAT16 and DType.F16 in halves.values()
    if has_own_loop or needs_signs or config.baseline or config.traits.has_site_code:
        return {}
    return halves
