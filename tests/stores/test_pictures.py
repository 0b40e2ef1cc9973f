"""Pictures and texts from the stand-in for an object store."""

import pytest

from fedjob_client.errors import DataError
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from tests.support.example_sites import client, folders


@pytest.mark.parametrize(
    ("name", "key"),
    [("images", "north"), ("images", "north/"), ("images", "north/all.csv"), ("texts", "north/all.csv")],
)
def test_a_folder_and_the_pictures_beside_a_table_are_copied(flat, tmp_path, name, key):
    files = {f"{at.parent.name}/{at.name}": at.read_bytes() for at in folders(tmp_path / "made", count=10).glob("*/*")}
    rows = [f"{path},{path.partition('/')[0]},about {at}" for at, path in enumerate(files)]
    files["all.csv"] = "\n".join(["file,label,text", *rows]).encode()
    flat.objects = {f"north/{path}": content for path, content in files.items()}
    site = client(DataConfig(name=name, path=f"s3://study/{key}", parameters={"label": "label"}))
    survey, _ = survey_here({"north": site})
    assert (survey.errors, survey.warnings) == ((), ())
    assert (len(list(site.dataset.train.x)), len(site.dataset.test), site.dataset.num_classes) == (24, 6, 3)


@pytest.mark.parametrize("key", ["north/a/meier.png", "north/a//meier.png"])
def test_only_the_log_names_an_object_that_cannot_be_copied(flat, caplog, key):
    flat.objects, flat.unreadable = {"north/a/1.png": b"1", key: b"2"}, {key}
    with pytest.raises(DataError, match="an object in it cannot be copied") as raised:
        client(DataConfig(name="images", path="s3://study/north"))
    assert ("meier" in str(raised.value), "meier" in caplog.text) == (False, True)
    with pytest.raises(DataError, match=r"^s3://study/south: (?!an object in it)"):
        client(DataConfig(name="images", path="s3://study/south"))
