"""The algorithms that a site allows, and what `fedjob-client check` says about them."""

import sys
import sysconfig
from contextlib import suppress

import pytest

from fedjob_agent._commands.program import main
from fedjob_agent._commands.site_options import SiteOptions
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import Required, SecureRule, SiteFile, SitePolicy
from fedjob_client._training.algorithm import import_algorithm
from fedjob_client.errors import RefusedError, SettingsError, explained
from fedjob_protocol._registry.builtin import TRAITS
from tests.support.own_algorithm import NAME, an_algorithm_project
from tests.unit.client.policy.test_site import wanted

PLAIN = {name for name, traits in TRAITS.items() if not traits.has_site_code}


def asking(name, **fields):
    """Return a job whose server claims that the algorithm has no code for the sites."""
    return wanted(data={"name": "digits"}, algorithm={"name": name, "traits": {"hasSiteCode": False}}, **fields)


@pytest.mark.parametrize(
    ("policy", "flags", "expected"),
    [
        (None, (), PLAIN | {"Newton", "Scaffold", "FedNova"}),
        ("", (), PLAIN | {"Newton"}),
        ("", (NAME,), PLAIN | {"Newton", NAME}),
        ("algorithms: [builtin:Scaffold, Installed]", (), {"Scaffold", "Installed"}),
        ("algorithms: []", ("FedAvg",), PLAIN),
    ],
)
def test_a_site_runs_only_what_it_lists(tmp_path, policy, flags, expected):
    file = tmp_path / "site.yaml"
    file.write_text(f"data: {{digits: {{}}}}\ntrainers: [builtin:mlp]\n{policy}")
    site, allowed = SiteOptions(file=None if policy is None else file, algorithm=flags).read(), set()
    for name in (*TRAITS, NAME, "Installed"):
        with suppress(RefusedError):
            allowed.add(permitted(site, asking(name)).algorithm.name)
    assert allowed == expected


@pytest.mark.parametrize(
    ("name", "message"), [("Median", "write FedAvg"), ("builtin:Neton", "not built in"), ("*", "neither")]
)
def test_an_entry_without_effect_is_refused(name, message):
    with pytest.raises(SettingsError, match=message):
        SiteOptions(algorithm=(name,)).read()


def test_only_a_listed_analysis_needs_no_listed_trainer():
    data = {"patients": {"name": "table", "path": "patients.csv"}}
    site = SiteFile(data=data, statistics={}, algorithms=("FedAvg", "Newton", NAME))
    job = {"data": {"name": "patients"}, "model": {"name": "none"}}
    assert permitted(site, wanted(**job, algorithm={"name": NAME, "traits": {"trains": False}})).data.name == "table"
    for newton in (False, True):
        with pytest.raises(RefusedError, match="trainers: 'builtin:none' is not allowed"):
            permitted(site, wanted(**job, newton=newton))


def test_a_site_that_demands_secure_sums_keeps_no_memory():
    site = SitePolicy(require=Required(secure_aggregation=SecureRule.model_construct(parties={})))
    with pytest.raises(RefusedError, match=r"require.secureAggregation: Scaffold keeps memory"):
        permitted(site, asking("Scaffold", privacy={"secureAggregation": {}}))


def test_the_server_does_not_read_the_exception_of_an_import(tmp_path, monkeypatch, caplog):
    (tmp_path / "talkative.py").write_text("raise KeyError('patient 7')")
    monkeypatch.syspath_prepend(tmp_path)
    import_algorithm(asking("talkative:Mine", role="Evaluator"), is_member=False)
    with pytest.raises(RefusedError) as caught:
        import_algorithm(asking("talkative:Mine"), is_member=True)
    assert "patient" not in str(caught.value)
    assert "'patient 7' (talkative.py, line 1)" in caplog.text


def test_check_imports_only_an_allowed_algorithm_and_shows_its_channels(tmp_path, monkeypatch, capsys):
    def check(*flags):
        with suppress(SystemExit):
            main(["check", str(file), *flags])
        return capsys.readouterr().out

    file = an_algorithm_project(tmp_path)
    monkeypatch.chdir(tmp_path)  # the check copies the working folder
    monkeypatch.syspath_prepend(tmp_path)
    assert "refused: algorithms: 'tally:Tally' is not allowed" in check()
    assert "tally" not in sys.modules
    output = check("--algorithm", NAME)
    del sys.modules["tally"], sys.modules["tally_units"]
    assert "tally:Tally's values" in output
    assert "seen: the examples that it trained on (1 number)" in output


def test_an_exception_of_an_installed_algorithm_has_its_line():
    def contribute():
        raise KeyError("dose")

    contribute.__code__ = contribute.__code__.replace(
        co_filename=f"{sysconfig.get_path('purelib')}/doses.py", co_firstlineno=1
    )
    with pytest.raises(KeyError) as caught:
        contribute()
    assert explained(caught.value) == "KeyError: 'dose' (doses.py, line 2)"
