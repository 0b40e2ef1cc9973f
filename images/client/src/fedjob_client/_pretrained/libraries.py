"""The libraries of the extra ``pretrained``."""

from importlib.util import find_spec
from typing import Final

from fedjob_client.errors import SettingsError

HUB: Final = ("huggingface_hub",)
TRAINING: Final = ("torch", "torchvision", "transformers", "timm", "peft", "PIL")


def require(modules: tuple[str, ...], purpose: str) -> None:
    """Raise `SettingsError` unless the modules are installed. None of them is imported."""
    if missing := [name for name in modules if find_spec(name) is None]:
        raise SettingsError(
            f"{purpose} needs {', '.join(missing)}; install fedjob with the extra `pretrained`, or use the image "
            "client-torch"
        )
