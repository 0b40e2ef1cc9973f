"""The faults of a script that does not train or evaluate the job's model, each with its remedy.

A site's server may read these texts. Names and shapes follow them as details, which stay at the site.
"""

from typing import Final

from fedjob_client._scripts import own_copy

TRAINED_OUTSIDE: Final = (
    "the script trains parameters that are not in the job's model, so they would be neither averaged nor exported; put "
    "all modules into one torch.nn.ModuleDict, and name those that stay at each client in spec.model.exclude"
)
OTHER_WEIGHTS: Final = (
    "the script evaluates other weights than the global model's, such as an EMA; evaluate the model that script.rounds "
    "got, or a copy that evaluate makes of it, or put those weights beside it into one torch.nn.ModuleDict"
)
MODEL_IGNORED: Final = own_copy.MODEL_IGNORED
_DECLARE: Final = (
    "name them in spec.model.exclude if each client has its own values, or in also_shared of script.rounds if those of "
    "the job's model count"
)
CONSTANTS_DIFFER: Final = f"the job's model would replace constants for which the script has other values; {_DECLARE}"
CONSTANTS_UNDECLARED: Final = (
    f"the model has buffers, which differential privacy would add noise to, and must not compare; {_DECLARE}"
)
STALE_COPY: Final = (
    "the script uses a copy of its weights that it made before its loop, so without the model of initFrom; fill the "
    "copy within the loop, or list it in independent of script.rounds if it is meant to have the script's own weights"
)
RATE_NOT_LOWERED: Final = (
    "the training has diverged, and without an optimizer of torch.optim, the job cannot lower the script's learning "
    "rate; multiply that by epoch.config.rate_factor"
)
