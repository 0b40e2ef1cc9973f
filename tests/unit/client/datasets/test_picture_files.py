import io

import numpy as np
import pytest
from PIL import Image, ImageOps

from fedjob_client.data.picture_files import _measure_conversion, read_picture
from fedjob_client.errors import DataError

NOISE = Image.fromarray(np.random.default_rng(0).integers(0, 256, (48, 64, 3), dtype=np.uint8))


def saved(picture, kind="PNG", **options):
    picture.save(file := io.BytesIO(), kind, **options)
    return file.getvalue()


@pytest.mark.parametrize(
    ("mode", "value", "kind", "expected"),
    [
        ("L", 77, "PNG", (77, 77, 77)),
        ("1", 1, "BMP", (255, 255, 255)),
        ("LA", (0, 0), "PNG", (255, 255, 255)),
        ("RGBA", (255, 0, 0, 255), "PNG", (255, 0, 0)),
        ("RGBA", (0, 0, 0, 128), "TIFF", (127, 127, 127)),
        ("CMYK", (255, 0, 0, 0), "TIFF", (0, 255, 255)),
        ("CMYK", (255, 0, 0, 0), "JPEG", (0, 255, 255)),
        ("I;16", 32896, "PNG", (128, 128, 128)),
        ("I;16", 65535, "TIFF", (255, 255, 255)),
        ("I;16B", 2570, "TIFF", (10, 10, 10)),
        ("I;16", 2570, "PPM", (10, 10, 10)),
        ("F", 0.2, "TIFF", (51, 51, 51)),
    ],
)
def test_every_mode_becomes_rgb(mode, value, kind, expected):
    picture = read_picture(saved(Image.new(mode, (8, 8), value), kind))
    assert (picture.mode, picture.getpixel((3, 3))) == ("RGB", expected)


@pytest.mark.parametrize("kind", ["PNG", "GIF"])
def test_the_transparent_colour_of_a_palette_is_white(kind):
    picture = Image.new("P", (2, 1))
    picture.putpalette([0, 0, 0, 200, 0, 0])
    picture.putpixel((1, 0), 1)
    assert np.asarray(read_picture(saved(picture, kind, transparency=0))).tolist() == [[[255] * 3, [200, 0, 0]]]


@pytest.mark.parametrize("kind", ["JPEG", "PNG", "TIFF"])
@pytest.mark.parametrize("orientation", range(1, 9))
def test_a_picture_is_turned_upright_once(orientation, kind):
    exif = Image.Exif()
    exif[0x0112] = orientation
    content = saved(NOISE, kind, exif=exif)
    with Image.open(io.BytesIO(content)) as file:
        expected = ImageOps.exif_transpose(file)
    assert expected.size == ((48, 64) if orientation > 4 else (64, 48))
    assert np.array_equal(ImageOps.exif_transpose(read_picture(content)), expected)


@pytest.mark.parametrize("kind", ["JPEG", "PNG", "BMP", "WEBP"])
def test_a_file_that_is_cut_off_is_refused_without_its_name(tmp_path, kind):
    content, file = saved(NOISE, kind), tmp_path / "meier.png"
    file.write_bytes(content[: len(content) * 3 // 4])
    for read in (read_picture, lambda path: _measure_conversion(path, 10_000, None)):
        with pytest.raises(DataError, match=r"^is damaged or cut off$"):
            read(file)


def test_numbers_without_a_known_range_are_refused():
    with pytest.raises(DataError, match="outside of 0 to 65535"):
        read_picture(saved(Image.new("I", (2, 2), -1000), "TIFF"))


def test_too_many_pixels_are_refused_from_the_header_alone():
    with pytest.raises(DataError, match=r"has 3,072 pixels, the limit is 3,000; .* data.parameters.maxPixels"):
        read_picture(saved(NOISE)[:60], max_pixels=3000)
    with pytest.raises(DataError, match="pixels, the limit is 64,000,000"):
        read_picture(b"P5 60000 60000 255 ")
