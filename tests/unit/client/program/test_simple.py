import json

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_client._program.lab import SimpleTrainRequest, predict_simple, train_simple
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import Refusal
from tests.unit.client.asgi import serving


def trained(index=0, **values):
    return train_simple(SimpleTrainRequest.model_validate(values), index=index)


@pytest.mark.parametrize("index", range(12))
def test_the_figures_that_the_lab_shows_hold_for_every_client(index):
    default = trained(index)
    assert default.w == pytest.approx(3.5, abs=0.05)
    assert default.b == pytest.approx(2.00, abs=0.05)
    short = trained(index, epochs=50, learning_rate=0.01)
    assert short.w == pytest.approx(3.5, abs=0.05)
    assert short.b == pytest.approx(1.27, abs=0.07)
    assert trained(index, epochs=500).b == pytest.approx(2.00, abs=0.05)


def test_training_resumes_from_w_and_b_and_accepts_both_names_for_epochs():
    first = trained(epochs=50)
    assert trained(num_epochs=50) == first
    second = trained(num_epochs=50, w=first.w, b=first.b)
    once = trained(epochs=100)
    assert (second.w, second.b) == pytest.approx((once.w, once.b), abs=1e-12)
    assert (trained(epochs=0, w=1.5, b=2.5).w, trained(epochs=0, w=1.5, b=2.5).b) == (1.5, 2.5)


def test_each_client_has_data_of_its_own_and_a_seed_replaces_them():
    assert trained(0).w != trained(1).w
    assert trained(0, seed=9).w == trained(1, seed=9).w
    assert trained(1) == trained(1)


def test_the_logistic_model_finds_the_true_parameters_and_reports_accuracy():
    answer = trained(model="logistic", num_samples=20_000)
    assert answer.w == pytest.approx(1.5, abs=0.1)
    assert answer.b == pytest.approx(-0.75, abs=0.1)
    assert answer.accuracy is not None
    assert answer.accuracy > 0.85
    assert answer.num_examples == 20_000
    assert answer.noise is None


@pytest.mark.parametrize(
    ("values", "expected_message"),
    [
        ({"learning_rate": 5.0}, "diverged: a learning_rate of 5.0 is too large"),
        ({"epochs": 1_000_000, "num_samples": 1_000_000}, "reduce one of them"),
    ],
)
def test_excessive_requests_are_rejected(values, expected_message):
    with pytest.raises(Refusal, match=expected_message):
        trained(**values)


def test_predictions_of_a_simple_training():
    linear = trained(epochs=0, w=2, b=1)
    assert predict_simple(linear, np.array([0.0, 3.0])).tolist() == [1, 7]
    probabilities = predict_simple(trained(epochs=0, w=2, b=1, model="logistic"), np.array([[-3.0], [3.0]]))
    assert probabilities[:, 1] == pytest.approx([1 / (1 + np.exp(5)), 1 / (1 + np.exp(-7))])
    with pytest.raises(Refusal, match="expected a list of numbers"):
        predict_simple(linear, np.zeros((2, 2)))


async def test_cross_site_training_requests_are_rejected():
    async with serving(Settings(index=1)) as call:
        for headers in ({"sec_fetch_site": "cross-site"}, {"origin": "http://evil.example"}):
            refused = await call("POST", "/train", "{}", content_type="text/plain", **headers)
            assert (refused.status, refused.json["code"]) == (403, "forbidden")


BAD_BODIES = [
    ("/train", "{", "Invalid JSON"),
    ("/train", "[" * 100_000, "Invalid JSON"),
    ("/train", b"\xff\xfe", "Invalid JSON"),
    ("/train", '{"epochs": "many"}', "epochs: Input should be a valid integer"),
    ("/train", '{"epoch": 3}', "epoch is not known; known: w, b, epochs, learning_rate, num_samples"),
    ("/train", '{"epochs": 3, "num_epochs": 4}', "num_epochs is not known"),
    ("/train", '{"w": NaN}', "w: Input should be a finite number"),
    ("/train", '{"w": 1e999}', "w: Input should be"),
    ("/train", '{"learning_rate": Infinity}', "learning_rate: Input should be"),
    ("/train", '{"num_samples": 1000000000}', "num_samples: Input should be less"),
    ("/predict", "{}", "one of them"),
    ("/predict", '{"inputs": [1], "samples": 2}', "one of them"),
    ("/predict", '{"samples": 2}', "require the data of a job"),
    ("/predict", '{"inputs": []}', "at least one entry"),
    ("/predict", '{"inputs": {"a": 1}}', "a list with at least one"),
    ("/predict", '{"inputs": ["x"]}', "expected numbers"),
    ("/predict", '{"inputs": [[1], [2, 3]]}', "same length"),
    ("/predict", '{"inputs": [1e999]}', "finite"),
    ("/predict", '{"inputs": [null]}', "finite"),
]


async def test_every_invalid_body_gets_a_one_line_problem_response():
    async with serving() as call:
        await call("POST", "/train", '{"epochs": 1}')
        for path, body, expected_message in BAD_BODIES:
            answer = await call("POST", path, body)
            assert answer.status == 422, body[:50]
            assert answer.headers["content-type"] == "application/problem+json"
            assert answer.json["code"] == "bad-request"
            assert expected_message in answer.json["detail"], (body[:50], answer.json["detail"])
            assert "\n" not in answer.json["detail"]


@pytest.mark.costly
@settings(max_examples=60, deadline=None)
@given(
    body=st.recursive(
        st.none() | st.booleans() | st.floats() | st.integers() | st.text(max_size=5),
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["inputs", "w", "x"]), inner),
        max_leaves=6,
    )
)
async def test_any_json_gets_a_response(body):
    async with serving() as call:
        for path in ("/train", "/predict"):
            answer = await call("POST", path, json.dumps(body))
            assert answer.status in {200, 422, 503}
            assert isinstance(answer.json, dict)


async def test_predicting_before_training_gives_a_hint():
    async with serving() as call:
        answer = await call("POST", "/predict", '{"inputs": [1]}')
    assert answer.status == 503
    assert "POST /train first" in answer.json["detail"]
