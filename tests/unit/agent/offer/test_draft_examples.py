"""The policy that is drafted for pictures and texts, and what the coordinator sees of it."""

import pytest

from fedjob_agent._dialog.options import DraftOptions
from fedjob_agent._joining.policy_options import check_options, drafted
from fedjob_agent._offer.workload import consent_lines, offer_part
from fedjob_agent._policy.policy_file import read_site
from fedjob_client.errors import SettingsError
from fedjob_workloads._tables.offering.draft import with_data
from tests.unit.client.policy.example_member import BASE, COMMIT, MARKER, write_notes, write_pictures

NOTE = "data.notes.text=note"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_pictures(tmp_path / "scans", {"red": 12, "green": 12})
    write_notes(tmp_path / "notes.jsonl")
    (tmp_path / "state").mkdir()
    return tmp_path


def joined(folder, data, *settings, base=(BASE,)):
    """Return the policy, its offer and the lines of the consent."""
    file = folder / "state" / "site.yaml"
    draft = drafted(DraftOptions(data=(data,), base=base, settings=settings), "heart", file)
    file.write_text(draft.text, encoding="utf-8")
    site = read_site(file)
    return site, offer_part().site_offer(site, file.parent), "\n".join(draft.consent)


def test_a_folder_is_offered_with_its_common_classes(folder):
    write_pictures(folder / "scans", {"blue": 4})
    _, offer, consent = joined(folder, "scans=scans/")
    assert (offer.trainers, offer.bases) == (("builtin:image-classifier",), (BASE,))
    assert (offer.data["scans"].format, offer.data["scans"].classes) == ("images", ("green", "red"))
    for line in ("classes: green, red", f"bases: {BASE}", "every job is refused, since some class has fewer than 5"):
        assert line in consent
    assert not any(word in offer.model_dump_json() for word in ("blue", MARKER, folder.name))


def test_the_owner_learns_of_a_class_that_the_policy_lacks(folder):
    site, _, consent = joined(folder, "scans=scans")
    assert "every job is refused" not in consent
    write_pictures(folder / "scans", {"blue": 12})
    assert "set 'data.scans.classes=[blue, green, red]'" in consent_lines(site)[-1]
    assert offer_part().site_offer(site, folder / "state").data["scans"].classes == ("green", "red")


def test_texts_are_offered_only_if_the_site_names_their_column(folder):
    with pytest.raises(SettingsError, match=r"add --set data\.notes\.text=COLUMN"):
        joined(folder, "notes=notes.jsonl")
    _, offer, consent = joined(folder, "notes=notes.jsonl", NOTE, "data.notes.label=urgent")
    data = offer.data["notes"]
    assert (data.format, data.label, data.classes, data.rows) == ("texts", "urgent", ("high", "low"), 50)
    assert offer.trainers == ("builtin:text-classifier",)
    assert "whole texts in 'note'" in consent
    assert not any(word in offer.model_dump_json() for word in ("diary", "hiv", MARKER))


def test_the_owner_is_warned_of_a_language_model_and_of_a_lacking_base(folder):
    (folder / "notes.csv").write_text("note,name\n" + "".join(f"seen on day {at},Ann\n" for at in range(20)))
    _, offer, consent = joined(folder, "notes=notes.csv", NOTE, base=())
    assert (offer.trainers, offer.bases) == (("builtin:language-model",), None)
    assert "can repeat its training texts" in consent
    assert "no pretrained model may be loaded" in consent


def test_the_folder_of_a_base_is_resolved_and_stays_at_the_site(folder):
    (folder / "copy").mkdir()
    given = (f"{BASE}@{COMMIT}=copy", "lab/other")
    site, offer, _ = joined(folder, "scans=scans", base=given)
    assert [base.folder for base in site.bases] == [str(folder / "copy"), None]
    assert offer.bases == (f"{BASE}@{COMMIT}", "lab/other")
    check_options(DraftOptions(base=given), site, folder / "state" / "site.yaml")
    with pytest.raises(SettingsError, match="does not agree with --base lab/third"):
        check_options(DraftOptions(base=("lab/third",)), site, folder / "state" / "site.yaml")


def test_a_further_offer_adds_only_its_own_model(folder):
    joined(folder, "scans=scans")
    file = folder / "state" / "site.yaml"
    draft = with_data(file.read_text(), file, "heart", {"notes": "notes.jsonl"}, [NOTE, "data.notes.label=urgent"])
    assert "  trainers: builtin:image-classifier, builtin:text-classifier" in draft.consent
