"""The table and plot of a data partition."""

import numpy as np
import pytest
from PIL import Image

from fedjob import FedjobError, Job
from fedjob._manifest.reading import load_manifest
from fedjob._results.partition import draw, label_distance, survey_request
from fedjob_protocol._messages.client_api import ClientShare, Survey
from tests.support.runs import manifest, write_manifest


def a_share(index: int, *labels: int) -> ClientShare:
    return ClientShare(index=index, name=f"clients-{index}", examples=sum(labels), labels=labels)


def test_every_client_is_surveyed_with_its_part_except_for_custom_trainers(tmp_path):
    document = manifest(
        "job",
        rounds=1,
        model={"name": "softmax"},
        data={"name": "digits", "partition": {"scheme": "IID"}},
        seed=9,
        clientGroups=[
            {"name": "a", "replicas": 2},
            {"name": "own", "replicas": 1, "trainer": "x:Y"},
            {"name": "b", "replicas": 1, "maxReplicas": 2, "data": {"name": "npz", "path": "b.npz"}},
        ],
    )
    request, strangers = survey_request(load_manifest(write_manifest(tmp_path, document)))
    assert strangers == ["own"]
    assert request.seed == 9
    assert [(client.index, client.name) for client in request.clients] == [
        (0, "a-0"),
        (1, "a-1"),
        (3, "b-3"),
        (4, "b-4"),
    ]
    assert [client.data.name for client in request.clients] == ["digits", "digits", "npz", "npz"]
    parts = [client.data.partition for client in request.clients]
    assert [part and (part.index, part.count) for part in parts] == [(0, 5), (1, 5), None, None]


@pytest.mark.parametrize(
    ("shares", "distance"),
    [
        ([a_share(0, 5, 5), a_share(1, 10, 10)], 0.0),
        ([a_share(0, 10, 0), a_share(1, 0, 10)], 0.5),
        ([a_share(0, 4, 0, 0, 0), a_share(1, 0, 4, 0, 0), a_share(2, 0, 0, 4, 0), a_share(3, 0, 0, 0, 4)], 0.75),
        ([a_share(0, 6, 0), a_share(1, 3, 3)], 0.25),
        ([a_share(0, 1, 1), ClientShare(index=1, name="x", examples=4, labels=None)], None),
    ],
)
def test_the_skew_of_labels_is_their_mean_distance_from_the_whole(shares, distance):
    assert label_distance(shares) == (None if distance is None else pytest.approx(distance))


@pytest.mark.costly
def test_the_plot_has_a_bar_for_each_client_with_its_classes_in_proportion(tmp_path):
    file = tmp_path / "out.png"
    draw(Survey(clients=(a_share(0, 300, 100), a_share(1, 0, 50))), file, title="job")
    with Image.open(file) as picture:
        assert picture.format == "PNG"
        pixels = picture.convert("RGB").crop((0, 0, picture.width, picture.height - 60))  # without the legend
    areas = {colour: count for count, colour in pixels.getcolors(1 << 20)}
    blue, orange = areas[31, 119, 180], areas[255, 127, 14]
    assert orange > 5000
    assert blue / orange == pytest.approx(300 / (100 + 50), rel=0.02)


def test_a_plot_failure_is_a_one_line_error(tmp_path):
    survey = Survey(clients=(a_share(0, 1),))
    with pytest.raises(FedjobError, match="No such file or directory"):
        draw(survey, tmp_path / "nosuch" / "out.png", title="job")
    many = Survey(clients=tuple(a_share(index, 1) for index in range(1001)))
    with pytest.raises(FedjobError, match="at most 1000 clients, the job has 1001"):
        draw(many, tmp_path / "out.png", title="job")


def with_files(folder, *groups, name="npz"):
    """Return a job whose group ``own`` has a trainer and a file."""
    own = {"name": "own", "replicas": 1, "trainer": "x:Y", "data": {"path": "own.npz"}}
    document = manifest(
        "job",
        rounds=1,
        model={"name": "softmax"},
        data={"name": name},
        clientGroups=[own, *groups],
        evaluation={"modes": []},
    )
    return Job.from_yaml(write_manifest(folder, document))


def test_the_files_of_a_custom_trainer_are_counted_if_they_are_a_built_in_dataset(tmp_path):
    np.savez(tmp_path / "own.npz", x_train=np.zeros((3, 3, 64)), y_train=[0, 2, 2])
    found = with_files(tmp_path).partition()
    assert list(found) == [{"client": "own-0", "examples": 3, "class 0": 1, "class 1": 0, "class 2": 2}]
    with pytest.raises(FedjobError, match="are no dataset of fedjob; to count them, name a dataset"):
        with_files(tmp_path, name="mine").partition()


def test_files_that_only_a_custom_trainer_can_read_do_not_hide_the_other_groups(tmp_path):
    np.savez(tmp_path / "own.npz", x=np.zeros((3, 2)), y=[0, 1, 1])
    np.savez(tmp_path / "b.npz", x_train=np.zeros((2, 2)), y_train=[0, 1])
    found = with_files(tmp_path, {"name": "b", "replicas": 1, "data": {"path": "b.npz"}}).partition()
    assert [row["client"] for row in found] == ["b-1"]
    assert "the examples of own cannot be counted: own.npz: has no array y_train" in found.notes[0]
    with pytest.raises(FedjobError, match=r"(?s)has no array y_train.*a trainer with its own loader may not need"):
        with_files(tmp_path).partition()
