"""Windows, tags that Pillow leaves to its caller, and conversions that lose content."""

import io
import struct
import zlib

import numpy as np
import pytest
from PIL import Image, PngImagePlugin

from fedjob_client.data._picture_losses import Loss
from fedjob_client.data.picture_files import _measure_conversion, read_picture
from fedjob_client.errors import ClientError
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from tests.support.example_sites import client, refusal, surveyed
from tests.unit.client.datasets.test_picture_files import NOISE, saved

RAMP = np.linspace(0, 1, 4096).reshape(64, 64)


def grey(values, kind=np.uint16):
    return Image.fromarray(np.asarray(values).astype(kind))


def first_row(content, **options):
    return np.asarray(read_picture(content, **options))[0, :, 0].tolist()


def deep_colour_png(values):
    rows = b"".join(b"\0" + np.repeat(row, 3).astype(">u2").tobytes() for row in values)
    chunks = [b"IHDR" + struct.pack(">IIBBBBB", 64, 64, 16, 2, 0, 0, 0), b"IDAT" + zlib.compress(rows), b"IEND"]
    framed = ((len(chunk) - 4).to_bytes(4) + chunk + zlib.crc32(chunk).to_bytes(4) for chunk in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


def scans(root):
    for number in range(30):
        path = root / "ab"[number % 2] / f"{number}.png"
        path.parent.mkdir(parents=True, exist_ok=True)
        grey(RAMP * 400 + 1000 if number else RAMP * 65535).save(path)
    return root


@pytest.mark.parametrize("kind", [np.int32, np.float32])
def test_a_window_clips_and_scales_signed_values(kind):
    content = saved(grey([[-1000, -100, 0, 400, 3000]], kind), "TIFF")
    assert first_row(content, window=(-100, 400)) == [0, 0, 51, 255, 255]


@pytest.mark.parametrize(("kind", "white"), [(np.uint8, 255), (np.uint16, 65535), (np.float32, 1)])
@pytest.mark.parametrize("compression", [None, "tiff_lzw"])
def test_a_tiff_may_say_that_zero_is_white(kind, white, compression):
    content = saved(grey([[0, white / 5, white]], kind), "TIFF", compression=compression)
    inverted = content.replace(struct.pack("<HHIH", 262, 3, 1, 1), struct.pack("<HHIH", 262, 3, 1, 0))
    assert first_row(inverted) == [255, 204, 0]


@pytest.mark.parametrize("kind", ["JPEG", "PNG", "WEBP"])
def test_damaged_exif_does_not_cost_the_pixels(kind):
    content = saved(NOISE, kind, exif=b"Exif\0\0" + b"x" * 30, dpi=(300, 300))
    assert np.array_equal(read_picture(content), Image.open(io.BytesIO(content)))


def test_a_name_that_was_overwritten_in_a_png_does_not_cost_the_pixels():
    texts = PngImagePlugin.PngInfo()
    texts.add_text("Patient", "Meier")
    assert np.array_equal(read_picture(saved(NOISE, pnginfo=texts).replace(b"Meier", b"XXXXX")), NOISE)


CONVERSIONS = {
    "whole range": (saved(grey(RAMP * 65535)), None, None),
    "14 bits": (saved(grey(RAMP * 16383)), None, None),
    "black and white": (saved(grey((RAMP > 0.5) * 65535)), None, None),
    "mask": (saved(grey(RAMP > 0.5)), None, Loss.GREY_LEVELS),
    "offset": (saved(grey(RAMP * 2000 + 31000)), None, Loss.GREY_LEVELS),
    "bright marker": (saved(grey(np.maximum(RAMP * 500, (RAMP - 0.992) * 8e6))), None, Loss.GREY_LEVELS),
    "small floats": (saved(grey(RAMP / 100, np.float32), "TIFF"), None, Loss.GREY_LEVELS),
    "narrow window": (saved(grey(RAMP * 4000)), (1000, 1400), None),
    "window beside the values": (saved(grey(RAMP * 400 + 31000)), (-100, 400), Loss.GREY_LEVELS),
    "deep colours": (deep_colour_png(RAMP * 65535), None, None),
    "dark deep colours": (deep_colour_png(RAMP * 900), None, Loss.LOW_BITS),
    "volume": (saved(NOISE, "TIFF", save_all=True, append_images=[NOISE]), None, Loss.FRAMES),
    "preview": (saved(NOISE, "TIFF", save_all=True, append_images=[NOISE.reduce(4)]), None, None),
    "black ink": (saved(grey(np.dstack([RAMP * 0, RAMP * 255]), np.uint8)), None, None),
    "white ink": (saved(grey(np.dstack([RAMP * 0 + 255, RAMP * 255]), np.uint8)), None, Loss.TRANSPARENCY),
}


@pytest.mark.parametrize(("content", "window", "loss"), CONVERSIONS.values(), ids=CONVERSIONS)
def test_the_loss_of_a_conversion_is_measured(tmp_path, content, window, loss):
    (tmp_path / "file").write_bytes(content)
    assert _measure_conversion(tmp_path / "file", 10_000, window).losses == ((loss,) if loss else ())


def test_one_bright_file_hides_no_loss_and_a_window_ends_it(tmp_path):
    assert "values from 1004 to 1395" in refusal("images", scans(tmp_path))
    survey, (data,) = surveyed("images", [tmp_path], window=[1000, 1400])
    assert not survey.warnings
    assert len(np.unique(data.train.x[-1])) == 256


def test_sites_and_model_have_one_window(tmp_path):
    def site(window):
        return client(DataConfig(name="images", path=str(tmp_path), parameters={"window": window}))

    scans(tmp_path)
    assert "differ in window" in survey_here({"a": site([0, 9]), "b": site([1000, 1400])})[0].errors[0]
    with pytest.raises(ClientError, match="differs from that of the model"):
        site([1000, 1400]).prepare(survey_here({"a": site([0, 9])})[1])
    with pytest.raises(ClientError, match="the lowest and then the highest"):
        site([400, 40])
