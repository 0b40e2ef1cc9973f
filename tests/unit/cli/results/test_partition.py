"""The table and plot of a data partition."""

import pytest
from PIL import Image

from fedjob import FedjobError
from fedjob._manifest.reading import load_manifest
from fedjob._results.partition import draw, label_distance, survey_request
from fedjob_protocol.client_api import ClientShare, Survey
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
