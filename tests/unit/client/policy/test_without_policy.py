"""A site that was started with ``--data``, and no policy file."""

import numpy as np
import pytest

from fedjob_agent._commands.site_options import SiteOptions
from fedjob_agent._member.joined import JOINED_FILE, JoinedJob
from fedjob_client._policy.policy import NO_SITE
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.settings import Settings
from tests.unit.client.policy.example_member import OPENS
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, training

SERVER = ("http://127.0.0.1:1",)


def numbers(rows=160):
    return {name: patients()[name][:rows] for name in ("age", "crp", "ill")}


def without_policy(folder, columns):
    member = Member(folder, columns, remembers=True)
    member.site = SiteOptions(data=(f"patients={folder / 'rows.csv'}",)).read()
    return member


def test_it_trains_but_sends_no_statistics(tmp_path):
    member = without_policy(tmp_path, numbers())
    assert member.answer(training(label="ill")) == ACCEPTED
    assert member.answer(training(label="ill", ignore=["crp"])).startswith("statistics: ")
    assert member.answer("ill ~ age").startswith("algorithms: ")


@pytest.mark.parametrize("columns", [numbers(2), numbers() | {"marked": (np.arange(160) < 3) * 1}])
def test_it_refuses_small_groups(tmp_path, columns):
    assert without_policy(tmp_path, columns).answer(training(label="ill")).startswith(SMALL)


def test_it_refuses_nearly_the_rows_of_an_earlier_job(tmp_path):
    assert without_policy(tmp_path, numbers()).answer(training(label="ill")) == ACCEPTED
    assert without_policy(tmp_path, numbers(159)).answer(training(label="ill")).startswith("statistics.allowSimilar")


def test_a_file_that_only_the_own_trainer_reads_needs_a_name_of_its_own(tmp_path):
    columns = numbers() | {"ward": patients()["ward"]}
    own = training().model_copy(update={"trainer": OPENS})
    assert "write `name: own`" in Member(tmp_path, columns, entry={"name": None}, trainers=[OPENS]).answer(own)
    assert Member(tmp_path, columns, entry={"name": "own"}, trainers=[OPENS]).answer(own) == ACCEPTED


def job(uid):
    return training().model_copy(update={"job_uid": uid})


def restarted(folder, *, has_sessions=False, servers=SERVER, token=None):
    joined = JoinedJob(Settings(state_dir=folder, server_urls=servers, registration_token=token))
    joined.has_sessions = has_sessions
    return joined


def test_a_restart_admits_no_later_job(tmp_path):
    restarted(tmp_path).check(job("refused"))
    restarted(tmp_path).join(job("first"))
    restarted(tmp_path).check(job("first"))
    for has_sessions in (False, True):
        with pytest.raises(RefusedError, match=f"only for the job or server that it has joined.*{JOINED_FILE}"):
            restarted(tmp_path, has_sessions=has_sessions).check(job("second"))


@pytest.mark.parametrize("door", [{"servers": ("http://127.0.0.1:2",)}, {"token": "new"}])
def test_another_address_or_token_joins_anew(tmp_path, door):
    restarted(tmp_path).join(job("first"))
    restarted(tmp_path, **door).join(job("second"))
    with pytest.raises(RefusedError):
        restarted(tmp_path, **door).check(job("first"))


def test_all_sessions_of_a_server_run_but_no_job_that_takes_its_place(tmp_path):
    for uid in ("first", "second"):
        restarted(tmp_path, has_sessions=True).join(job(uid))
    with pytest.raises(RefusedError):
        restarted(tmp_path).check(job("third"))


def test_a_damaged_record_admits_no_job(tmp_path):
    (tmp_path / JOINED_FILE).write_text("{")
    with pytest.raises(RefusedError, match="cannot read which job"):
        restarted(tmp_path).check(job("first"))


def test_only_a_site_without_a_policy_serves_one_job(tmp_path):
    site = without_policy(tmp_path, numbers()).site
    own_code = SiteOptions(trainer=("own:Trainer",)).read()
    with_file = SiteOptions(file=tmp_path / "site.yaml").read()
    assert [each.serves_one_job for each in (site, own_code, with_file, NO_SITE)] == [True, True, False, False]
    with pytest.raises(SettingsError, match="--state-dir"):
        Settings(site=own_code, server_urls=SERVER).check()


@pytest.mark.parametrize("option", ["patients={}/other.csv", "again={}/rows.csv", "all={}"])
def test_an_option_cannot_replace_the_rules_of_an_entry(tmp_path, option):
    Member(tmp_path, entry={"ignore": ["ward"]})
    (tmp_path / "other.csv").touch()
    with pytest.raises(SettingsError, match=r"data\.patients, whose settings"):
        SiteOptions(file=tmp_path / "site.yaml", data=(option.format(tmp_path),)).read()
    further = SiteOptions(file=tmp_path / "site.yaml", data=(f"other={tmp_path}/other.csv",)).read()
    assert further.data.keys() == {"patients", "other"}
