"""Pictures for the module of a custom trainer."""

import io

import numpy as np
import pytest
import torch
import urllib3
from PIL import Image

from fedjob_client._training.model_files import LoadedModel
from fedjob_client.settings import Settings
from fedjob_client.torch import TorchTrainer
from tests.support.hosted import loaded_with
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_config, a_context

PIXELS = np.random.default_rng(0).integers(0, 256, (4, 6, 3), np.uint8)


class Convolutional(TorchTrainer):
    def make_model(self):
        return torch.nn.Sequential(torch.nn.Conv2d(3, 2, (4, 6)), torch.nn.Flatten())


class Dense(TorchTrainer):
    def make_model(self):
        return torch.nn.Linear(PIXELS.size, 2)


async def predicted(trainer, size):
    model = LoadedModel(digest="sha256:aa", round=1, params=trainer.init(7))
    Image.fromarray(PIXELS).save(file := io.BytesIO(), "PNG")
    body, kind = urllib3.encode_multipart_formdata([("file", ("a.png", file.getvalue()))])
    loaded = loaded_with(a_config(data={"name": "own"}), trainer.context, trainer, model)
    async with serving(Settings(), loaded) as call:
        return (await call("POST", f"/predict?size={size}", body, Content_Type=kind)).json


@pytest.mark.parametrize(("kind", "x"), [(Convolutional, PIXELS.transpose(2, 0, 1)), (Dense, PIXELS.reshape(-1))])
async def test_a_module_gets_a_picture_in_the_shape_that_it_takes(kind, x):
    found = await predicted(trainer := kind(a_context()), "4x6x3")
    expected = trainer.model(torch.tensor(x[None]) / 255).softmax(-1)[0].tolist()
    assert found["probabilities"] == [pytest.approx(expected, abs=1e-6)]
    assert ("notes" in found) == (kind is Convolutional)


async def test_other_channels_are_refused_with_the_remedy():
    found = await predicted(Convolutional(a_context()), "4x6")
    assert "(1, 1, 4, 6)" in found["detail"]
    assert "check height, width and channels" in found["detail"]
