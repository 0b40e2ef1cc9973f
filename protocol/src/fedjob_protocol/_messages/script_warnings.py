"""The warnings about a script that does not train or evaluate the job's model, each with its remedy.

A client sends only the fixed word. The job's status and ``fedjob check`` both word it from here.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from fedjob_protocol.aggregator_api import Notice

SCRIPT_WARNINGS: Final[Mapping[Notice, str]] = {
    Notice.TRAINED_OUTSIDE_MODEL: "the script at {where} trains parameters that are not in the job's model, so they "
    "are neither averaged nor exported; put all modules into one torch.nn.ModuleDict, and name those that should stay "
    "at each client in spec.model.exclude",
    Notice.OTHER_WEIGHTS_EVALUATED: "the script at {where} evaluates other weights than the global model's, such as an "
    "EMA, so the metrics do not describe the job's model; evaluate the model that script.rounds got, or make those "
    "weights a part of it",
    Notice.GLOBAL_MODEL_IGNORED: "the script at {where} continues from its own copy of the weights, so it loses the "
    "global model in whole or in part; train the model as each pass gets it, and if the optimizer holds weights, as "
    "Lookahead does, create it or clear its state in each pass",
    Notice.BUFFERS_DIFFER: "the script at {where} has created other values of {tensors} than the initial model has, "
    "which replace them; to keep each client's own values, name such tensors in spec.model.exclude, or else compute "
    "them alike at all clients",
    Notice.SCHEDULE_NOT_KEPT: "the script at {where} steps a learning rate schedule that a restart would begin anew, "
    "which would change the model; add the schedule to keep",
}
UNCHANGED_REMEDY: Final = (
    "let the loop change the very model that script.rounds got, with an optimizer that has its parameters and a "
    "learning rate above 0; to evaluate a given model without training, set spec.model.initFrom"
)


def script_warning(notice: Notice, where: str, tensors: Sequence[str] = ()) -> str:
    """Word a notice of the clients ``where``. ``tensors`` are those that `Notice.BUFFERS_DIFFER` is about, if known."""
    return SCRIPT_WARNINGS[notice].format(where=where, tensors=", ".join(tensors) or "tensors, which its log names,")
