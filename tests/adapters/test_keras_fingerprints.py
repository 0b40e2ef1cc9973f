"""Keras pickles an object with the time of day, which must not pass for a change of a trainer's state."""

import time
from types import ModuleType

from fedjob_client._lifecycle.module_state import digests_of


def test_a_global_layer_changes_with_its_weights_and_settings_but_not_with_time(monkeypatch):
    monkeypatch.setenv("KERAS_BACKEND", "torch")
    import keras  # noqa: PLC0415 - it takes seconds, so not at collection

    module = ModuleType("own")
    layer = module.layer = keras.layers.Dense(1, name="scale")
    layer.build((None, 2))
    first = digests_of([module])
    time.sleep(2)  # the resolution of times in a ZIP file
    assert digests_of([module]) == first

    layer.bias.assign([1.0])
    second = digests_of([module])
    layer.trainable = False
    assert first != second != digests_of([module])
