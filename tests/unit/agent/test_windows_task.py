"""The task that starts an agent with Windows. tests/wine runs it."""

from xml.etree import ElementTree as ET

import pytest

from fedjob_agent._service.supervisor import stored_variables
from fedjob_agent._service.windows import write_task
from fedjob_client.errors import SettingsError


def task(folder, **variables):
    environment = {"USERDOMAIN": "R&D", "USERNAME": "jörg"} | variables
    agent = {"federation": "heart", "site": "lab", "python": r"C:\A & B\python.exe"}
    lines = write_task(folder, working_folder=folder / "code", environment=environment, **agent)
    return "\n".join(lines)


def test_a_task_starts_at_boot_as_the_user_and_has_no_time_limit(tmp_path):
    folder = tmp_path / "a & b"
    folder.mkdir()
    task(folder)
    root = ET.parse(folder / "agent-task.xml")
    assert root.findtext(".//{*}BootTrigger/{*}Enabled") == "true"
    assert root.findtext(".//{*}ExecutionTimeLimit") == "PT0S"
    assert root.findtext(".//{*}UserId") == "R&D\\jörg"
    assert root.findtext(".//{*}Arguments").endswith(f'--state-dir "{folder}"')
    assert root.findtext(".//{*}Exec/{*}WorkingDirectory") == str(folder / "code")
    with pytest.raises(SettingsError, match="cannot hold"):
        task(tmp_path / "%TEMP%")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_persons_variables_override_the_copied_ones(tmp_path, encoding):
    printed = task(tmp_path, CUDA_VISIBLE_DEVICES="1", HF_HUB_OFFLINE="1", HF_TOKEN="sesame")
    assert "HF_TOKEN" in printed
    assert "sesame" not in printed + str(stored_variables(tmp_path))
    (tmp_path / "agent.env").write_text('# mine\r\n\r\nHF_HUB_OFFLINE = 0\r\nHF_TOKEN="a\\b=#ö"', encoding)
    assert stored_variables(tmp_path) == {"CUDA_VISIBLE_DEVICES": "1", "HF_HUB_OFFLINE": "0", "HF_TOKEN": "a\\b=#ö"}


@pytest.mark.parametrize("content", [b"sesame", b"set A=sesame", b"A=sesame\xf6", "A=sesame".encode("utf-16-le")])
def test_a_wrong_file_is_named_without_its_content(tmp_path, content):
    (tmp_path / "agent.env").write_bytes(content)
    with pytest.raises(SettingsError, match=r"agent\.env") as caught:
        stored_variables(tmp_path)
    assert "sesame" not in str(caught.value).replace(str(tmp_path), "")
