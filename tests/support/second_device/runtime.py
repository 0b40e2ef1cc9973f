"""The twin of ``torch.cuda``: importing this module adds the device, and makes the module ``torch.emulated``."""

import ctypes
import os
import sys
from contextlib import contextmanager

import torch

from tests.support.second_device import attention
from tests.support.second_device.startup import LIBRARIES_VARIABLE, NAME

torch.utils.rename_privateuse1_backend(NAME)
_driver = ctypes.CDLL(f"{os.environ[LIBRARIES_VARIABLE]}/driver.so", ctypes.RTLD_GLOBAL)
_backend = ctypes.CDLL(f"{os.environ[LIBRARIES_VARIABLE]}/device.so")
_backend.largest_block.restype = ctypes.c_size_t

default_generators = tuple(map(torch.ops.second_device.default_generator, range(2)))
OutOfMemoryError = torch.OutOfMemoryError


def device_count():
    return _driver.visible_cards()


def is_available():
    return device_count() > 0


def is_initialized():
    return _backend.owning_process() == os.getpid()


def __getattr__(name):
    if name == "_initialized":  # gradient checkpointing repeats a device's random numbers only if this is true
        return is_initialized()
    raise AttributeError(name)


def _is_in_bad_fork():
    return _backend.owning_process() not in (0, os.getpid())


def current_device():
    return _backend.selected_card()


def _ordinal(card):
    if isinstance(card, str | torch.device):
        card = torch.device(card).index
    return current_device() if card is None or card < 0 else card


def set_device(card):
    _backend.select_card(_ordinal(card))


@contextmanager
def device(card):
    before = current_device()
    set_device(card)
    try:
        yield
    finally:
        set_device(before)


def get_device_name(card=None):
    return "emulated"


def is_bf16_supported(including_emulation=True):
    return True


def get_amp_supported_dtype():
    return [torch.bfloat16, torch.float16]


def max_memory_allocated(card=None):
    """Return the size of the largest tensor so far, which is a lower bound."""
    return _backend.largest_block(_ordinal(card))


max_memory_reserved = max_memory_allocated


def mem_get_info(card=None):
    return 16 << 30, 16 << 30


def empty_cache():
    pass


def synchronize(card=None):
    pass


def manual_seed_all(seed):
    for generator in default_generators:
        generator.manual_seed(seed)


def _generator(card):
    if not is_available():
        raise RuntimeError("No CUDA GPUs are available")
    return default_generators[_ordinal(card)]


def get_rng_state(device=None):
    return _generator(device).get_state()


def set_rng_state(state, device=None):
    _generator(device).set_state(state)


def get_rng_state_all():
    return [get_rng_state(card) for card in range(device_count())]


def set_rng_state_all(states):
    for card, state in enumerate(states):
        set_rng_state(state, card)


def _storage_on_card(storage, card=None):
    return storage.to(device=torch.device(NAME, _ordinal(card)))


torch._register_device_module(NAME, sys.modules[__name__])
torch.utils.generate_methods_for_privateuse1_backend()
setattr(torch.UntypedStorage, NAME, _storage_on_card)
setattr(torch.backends, NAME, torch.backends.cuda)
setattr(torch.version, NAME, torch.version.cuda)
_kernels = attention.register()
