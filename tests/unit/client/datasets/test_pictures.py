"""Conversion of images to model inputs."""

import io

import numpy as np
import pytest
from PIL import Image

from fedjob_client._program.pictures import listed_files, parse_size, read_pictures


def test_an_image_becomes_a_row_of_pixels_of_the_models_size(tmp_path):
    pixels = np.zeros((16, 16), np.uint8)
    pixels[:, 8:] = 255
    Image.fromarray(pixels).save(tmp_path / "half.png")
    (row,) = read_pictures({"half.png": (tmp_path / "half.png").read_bytes()}, (4, 4, 1), is_inverted=False)
    image = np.array(row).reshape(4, 4)
    assert image.min() == 0
    assert image.max() == 1
    assert (np.diff(image, axis=1) >= 0).all(), "dark on the left"
    (inverted,) = read_pictures({"half.png": (tmp_path / "half.png").read_bytes()}, (4, 4, 1), is_inverted=True)
    assert np.allclose(np.array(inverted), 1 - np.array(row))


def test_small_handwriting_is_enlarged_to_the_size_that_the_model_expects():
    pixels = np.full((100, 100), 255, np.uint8)
    pixels[60:80, 20:25] = 0  # a stroke of 20 pixels
    file = io.BytesIO()
    Image.fromarray(pixels).save(file, "PNG")
    (row,) = read_pictures({"a.png": file.getvalue()}, (28, 28, 1), is_inverted=None, writing=0.71)
    rows, columns = np.nonzero(np.array(row).reshape(28, 28) > 0.5)
    assert (rows.min(), rows.max()) == (4, 23)
    assert 12 <= columns.min() <= columns.max() <= 15


def test_colour_channels_are_interleaved(tmp_path):
    Image.new("RGB", (5, 3), (255, 0, 51)).save(tmp_path / "plain.png")
    (row,) = read_pictures({"plain.png": (tmp_path / "plain.png").read_bytes()}, (2, 2, 3), is_inverted=False)
    assert row == pytest.approx([1.0, 0.0, 0.2] * 4)


@pytest.mark.parametrize("content", [b"", b"GIF89a", b"\x89PNG\r\n\x1a\n cut"])
def test_an_invalid_image_is_reported(content):
    with pytest.raises(ValueError, match=r"a.png: is not a readable PNG or JPEG"):
        read_pictures({"a.png": content}, (8, 8, 1), is_inverted=False)


@pytest.mark.parametrize("content", [b"", b"a\rb\nc\r\n", bytes(range(256)) * 9, b"--x--\r\n--", b"\r\n"])
def test_files_of_a_form_are_read_byte_by_byte(content):
    head = b'--b\r\nContent-Disposition: form-data; name="file"; filename="a.png"\r\nContent-Type: image/png\r\n\r\n'
    assert listed_files("multipart/form-data; boundary=b", head + content + b"\r\n--b--\r\n") == [("a.png", content)]


def test_the_size_defaults_to_the_data_set_size():
    assert parse_size(None, "mnist") == (28, 28, 1)
    assert parse_size("32x16", "mnist") == (32, 16, 1)
    assert parse_size("32x32x3", None) == (32, 32, 3)
    with pytest.raises(ValueError, match="the size of the images of this trainer is not known"):
        parse_size(None, None)


@pytest.mark.parametrize("text", ["", "28", "28x", "0x8", "8x8x2", "8x8x8x8", "-1x8", "ax8", "8 x 8"])
def test_an_invalid_size_is_rejected(text):
    with pytest.raises(ValueError, match="is not HEIGHTxWIDTH"):
        parse_size(text, None)
