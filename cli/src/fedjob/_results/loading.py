"""Write the lines of Python that `fedjob run` suggests for loading a pulled model into the user's PyTorch module."""

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._numerics.tensor_description import ModelDescription


def loading_lines(spec: FederatedJobSpec, description: ModelDescription | None, file: str) -> list[str]:
    """Return code that loads ``file``, in the format ``pt``, into the module ``net``."""
    kind = description.loading if description else None
    state = f"torch.load({file!r})"
    if kind == "Peft":
        lines = ["import peft", f"peft.set_peft_model_state_dict(net, {state})"]
    elif kind == "Part" or spec.model.exclude:  # the file lacks some of the module's tensors
        lines = [f"net.load_state_dict({state}, strict=False)"]
    else:
        lines = [f"net.load_state_dict({state})"]
    lines.append("net.eval()")
    if spec.model.exclude:
        excluded = ", ".join(spec.model.exclude)
        lines.append(f"# kept on the clients, so not trained in net: {excluded}; add --client NAME to pull them")
    if description and description.lacks_constants:
        lines.append(f"# constant tensors are not in the file: if some are random, call torch.manual_seed({spec.seed})")
        lines.append("# before you create net")
    return lines
