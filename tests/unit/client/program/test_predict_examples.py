"""``/predict`` of a model server for pictures and texts."""

import io
import json

import numpy as np
import pytest
import urllib3
from PIL import Image

from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Design, Outcome
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_config


class Plain:
    """Classifies a picture by its brightness, and describes a text."""

    def __init__(self, context):
        self.data = context.load_data()

    def init(self, _seed):
        return {}

    def train(self, _params, _config):
        raise NotImplementedError

    def predict(self, _params, inputs):
        if self.data.num_classes is None:
            return np.array([repr(text) for text in inputs], object)
        return np.array([[1 - (light := np.mean(picture) / 255), light] for picture in inputs])


def a_server(folder, data, classes=(), /, window=None, **parameters):
    design = Design(
        outcome=Outcome.CLASSES if classes else Outcome.NONE,
        label="label" * bool(classes),
        data_set=data,
        window=window,
    )
    metadata = Preparation(design=design, features=(), classes=classes).metadata
    (folder / "model").write_bytes(encode({"w": np.zeros(1, np.float32)}, metadata))
    config = a_config(
        role="Server",
        trainer=f"{__name__}:Plain",
        data={"name": data, "path": str(folder / "data"), "parameters": parameters},
        model_file=str(folder / "model"),
        class_names={"dark": "Dark"},
    )
    return serving(Settings(), load_job(config, Settings()))


def png(grey):
    Image.new("L", (3, 2), grey).save(file := io.BytesIO(), "PNG")
    return file.getvalue()


async def send(call, *files, path="/predict"):
    body, kind = urllib3.encode_multipart_formdata([("file", file) for file in files])
    return (await call("POST", path, body, Content_Type=kind)).json


async def ask(call, **body):
    return (await call("POST", "/predict", json.dumps(body))).json


async def test_a_count_of_classes_names_them_by_number(tmp_path):
    async with a_server(tmp_path, "images", ("0", "1"), classes=2) as call:
        assert (await send(call, ("1.png", png(255))))["outputs"] == ["1"]


async def test_each_picture_gets_its_class_as_the_sites_spell_it(tmp_path):
    async with a_server(tmp_path, "images", ("dark", "light")) as call:
        found = await send(call, ("1.png", png(51)), ("1.png", png(255)))
        assert (found["outputs"], found["classes"]) == (["Dark", "light"], ["Dark", "light"])
        assert found["probabilities"][0] == pytest.approx([0.8, 0.2])
        assert (await send(call, ("a.png", b"text")))["detail"].startswith("a.png is not an image")
        assert "omit size" in (await send(call, ("1.png", png(0)), path="/predict?size=8x8"))["detail"]
        assert "takes images as the files of a form" in (await ask(call, inputs=[[0.5]]))["detail"]
        assert "no held-out examples here" in (await ask(call, samples=1))["detail"]


async def test_a_picture_gets_the_window_of_the_model(tmp_path):
    Image.new("I;16", (3, 2), 1080).save(file := io.BytesIO(), "PNG")
    async with a_server(tmp_path, "images", ("dark", "light"), window=(1000, 1100)) as call:
        assert (await send(call, ("1.png", file.getvalue())))["probabilities"][0] == pytest.approx([0.2, 0.8])


async def test_held_out_pictures_come_from_all_classes_and_in_parts(tmp_path):
    for name, greys in {"Dark": range(40), "light": range(200, 240)}.items():
        (tmp_path / "data" / name).mkdir(parents=True)
        for grey in greys:
            (tmp_path / "data" / name / f"{grey}.png").write_bytes(png(grey))
    async with a_server(tmp_path, "images", ("dark", "light")) as call:
        whole, first, rest = [await ask(call, samples=count, start=at) for at, count in ((0, 99), (0, 6), (6, 99))]
        assert first["probabilities"] + rest["probabilities"] == whole["probabilities"]
        assert (whole["outputs"], set(first["labels"])) == (whole["labels"], {"Dark", "light"})
        assert (await ask(call, samples=1, start=len(whole["outputs"])))["outputs"] == []


async def test_texts_come_in_each_form(tmp_path):
    chat = [{"role": "user", "content": "d"}]
    async with a_server(tmp_path, "texts", text="Note", maxCharacters=9) as call:
        found = await ask(call, inputs=["a", {"note": "b"}, {"prompt": "c"}, {"messages": chat}, chat, "007"])
        assert found["outputs"] == ["'a'", "'b'", "PromptAnswer(prompt='c', answer='')", *[repr(chat)] * 2, "'007'"]
        assert (await send(call, ("new.csv", b"id,Note\n1,one\n2,two\n")))["outputs"] == ["'one'", "'two'"]
        assert "inputs[1]: expected a text" in (await ask(call, inputs=["a", 3]))["detail"]
        assert "has 10 characters, the limit is 9" in (await ask(call, inputs=["a" * 10]))["detail"]
