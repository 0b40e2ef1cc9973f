"""Drafting and checking a job on the pictures or texts of a federation."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from fedjob._api import federation
from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._federation.checks import CatalogueComparison
from fedjob._federation.overview import term_lines
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource
from fedjob_protocol._federation.catalogue import Catalogue, SiteOffer
from fedjob_workloads._finetuning.drafting import catalogue
from fedjob_workloads._tables.drafting.federation.draft import draft_from
from fedjob_workloads._tables.drafting.request import OfferedExamplesRequest, TablesRequest

BASE, COMMIT, NEWEST, DIGEST = "lab/tiny", "c" * 40, "d" * 40, f"sha256:{'1' * 64}"
MODELS = [f"builtin:{name}" for name in ("image-classifier", "text-classifier", "language-model")]


def offer(classes=("cat", "dog"), *, bases=(BASE,), name="scans", **data):
    terms = {"trainers": MODELS, "algorithms": ["FedAvg"], "requires_secure_aggregation": True}
    return SiteOffer(data={name: {"format": "images", "classes": classes} | data}, bases=bases, **terms)


OFFERS = {"north": offer(), "south": offer(["Cat", "dog", "owl"]), "east": offer(["dog", "owl"])}


@pytest.fixture(autouse=True)
def pinned(monkeypatch):
    """Stand in for the client's process, and list the bases that it is asked for."""
    asked = []

    def pinned_spec(model, base, _folder, *, lora):
        asked.append(base)
        name, _, revision = base.partition("@")
        found = {"base": "./copy"} if Path(base).is_absolute() else {"base": name, "revision": revision or NEWEST}
        parameters = found | {"digest": DIGEST} | ({"lora": {}} if lora else {})
        return {"rounds": 2, "model": {"name": model, "parameters": parameters}}, ["it is pinned"]

    monkeypatch.setattr(catalogue, "pinned_spec", pinned_spec)
    return asked


def drafted(offers=OFFERS, base=BASE, **options):
    return draft_from(
        CatalogueSource(federation="heart", offers=offers, data=None, secure=None),
        OfferedExamplesRequest(base=base, **options),
    )


def test_the_draft_has_the_classes_of_all_sites_and_secure_sums():
    found = drafted()
    spec = found.document["spec"]
    assert spec["data"] == {"name": "scans", "parameters": {"classes": ["cat", "dog", "owl"]}}
    assert (spec["privacy"], spec["strategy"]["weighting"]) == ({"secureAggregation": {}}, "Uniform")
    assert (spec["model"]["name"], found.warnings) == ("image-classifier", ())


@pytest.mark.parametrize(("label", "model"), [("urgent", "text-classifier"), (None, "language-model")])
def test_the_label_decides_on_the_model_for_texts(label, model):
    found = drafted(dict.fromkeys(OFFERS, offer(label and ["no", "yes"], format="texts", label=label)))
    assert found.document["spec"]["model"]["name"] == model
    assert any("can repeat" in line for line in found.warnings) == (label is None)


def test_the_revision_of_the_sites_is_pinned_and_a_folder_gets_their_name(pinned):
    offers = OFFERS | {"east": offer(bases=[f"{BASE}@{COMMIT}"])}
    for base in (BASE, f"{BASE}=copy"):
        parameters = drafted(offers, base).document["spec"]["model"]["parameters"]
        assert parameters == {"base": BASE, "revision": COMMIT, "digest": DIGEST}
    assert pinned == [f"{BASE}@{COMMIT}", str(Path("copy").absolute())]


def test_a_base_that_a_site_lacks_is_not_downloaded(pinned):
    with pytest.raises(UsageError, match=f"^east: the base {BASE} is not allowed, only lab/other"):
        drafted(OFFERS | {"east": offer(bases=["lab/other"])})
    assert not pinned


@pytest.mark.parametrize(
    ("east", "problem"),
    [
        (offer(bases=None), f"east: bases: '{BASE}@{NEWEST}' is not allowed"),
        (offer(bases=[f"{BASE}@{COMMIT}"]), f"east: bases: .* only {BASE}@{COMMIT}"),
        (offer(name="photos"), "east: data: 'scans' is not known here"),
        (offer(None, format="table"), "east: data: the model image-classifier needs scans as images.* as table"),
        (offer(["dog", "eel"]), "east: scans has 'eel', which data.parameters.classes lacks"),
    ],
)
def test_a_check_names_the_site_that_does_not_fit(east, problem):
    with pytest.raises(ManifestError, match=problem):
        CatalogueComparison(check_document(drafted().document), OFFERS | {"east": east}).check()


def test_doubtful_labels_are_named():
    offers = dict.fromkeys(OFFERS, offer(label="animal")) | {"east": offer(["cat", "dogs"], label="pet")}
    warnings = " ".join(drafted(offers).warnings)
    assert "east: no other site has the class 'dogs'" in warnings
    assert "east: the label is the column 'pet', not 'animal'" in warnings


def test_other_kinds_of_data_are_refused():
    with pytest.raises(DataError, match="as images by north, south; as texts without a label by east"):
        drafted(OFFERS | {"east": offer(format="texts")})
    with pytest.raises(DataError, match="needs the classes"):
        drafted(dict.fromkeys(OFFERS, offer(None)))
    with pytest.raises(UsageError, match="needs images or texts"):
        drafted(dict.fromkeys(OFFERS, offer(format="table")))
    with pytest.raises(UsageError, match="to fine-tune a model on them"):
        draft_from(
            CatalogueSource(federation="heart", offers=OFFERS, data=None, secure=None),
            TablesRequest(tables=(), parameters={"label": "y"}, folder=Path()),
        )


def test_python_drafts_the_same_job(monkeypatch):
    monkeypatch.setattr(federation, "running_hub", lambda *_: SimpleNamespace(offers=lambda: OFFERS))
    heart = federation.Federation("heart")
    assert heart.job(base=BASE, lora=True)._job.spec == check_document(drafted(lora=True).document).spec
    with pytest.raises(UsageError, match="label cannot be used with base"):
        heart.job(base=BASE, label="animal")


def test_the_catalogue_tells_classes_and_bases():
    lines = term_lines(Catalogue(federation="heart", sites=OFFERS))
    assert {f"bases: {BASE} (north, south, east)", "classes of scans: dog, owl (east)"} <= {*lines}
