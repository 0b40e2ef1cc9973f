"""Check that the optional libraries for fine-tuning are installed, which come with the extra ``pretrained``.

A client calls these functions before it downloads or loads a base. The user then reads what to install, and not an
``ImportError`` from deep inside transformers.
"""

from importlib import import_module
from importlib.util import find_spec
from typing import Final

from fedjob_client.errors import SettingsError, one_line

HUB: Final = ("huggingface_hub",)
TRAINING: Final = ("torch", "torchvision", "transformers", "timm", "peft", "PIL")


def require_sentencepiece(base: str) -> None:
    """Raise `SettingsError` unless a SentencePiece vocabulary can be read.

    The error of transformers is misleading in that case: it asks for the library tiktoken.
    """
    try:
        import_module("sentencepiece.sentencepiece_model_pb2")
    except Exception as error:  # protobuf has its own error for a version that is too old
        raise SettingsError(
            f"base {base}: its vocabulary needs sentencepiece and protobuf ({one_line(error)[:200]}); install "
            "versions that fit each other, or choose a base with a tokenizer.json"
        ) from error


def require(modules: tuple[str, ...], purpose: str) -> None:
    """Raise `SettingsError` unless the modules are installed. None of them is imported."""
    if missing := [name for name in modules if find_spec(name) is None]:
        raise SettingsError(
            f"{purpose} needs {', '.join(missing)}; install fedjob with the extra `pretrained`, or use the image "
            "client-torch"
        )
