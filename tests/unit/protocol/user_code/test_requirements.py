"""The reader of `code.requirements`."""

import pytest

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.requirements import parse_requirements, read_listed, unmet

A, B = "a" * 64, "b" * 64
TEXT = f"""# Größe
Hydra_Core[Plots, a] == 1.3.2  # pinned

old ; python_version < "3"
rich>=13 ; python_version >= "3" \\
    --hash=sha256:{B} \\
    --hash sha256:{A.upper()}
    # via something
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_names_extras_versions_markers_and_hashes_are_read(tmp_path, encoding, line_end):
    (tmp_path / "needs.txt").write_text(TEXT, encoding=encoding, newline=line_end)
    lines = [(str(required), required.hashes) for required in read_listed(tmp_path, "needs.txt").required]
    assert lines == [("hydra-core[a,plots]==1.3.2", ()), ("rich>=13", (A, B))]


def test_a_file_in_a_code_page_is_refused(tmp_path):
    (tmp_path / "needs.txt").write_text("rich\n# für Plzeň\n", encoding="cp1250")
    with pytest.raises(CodeError, match=r"needs\.txt: line 2 is not in UTF-8; save the file as UTF-8"):
        read_listed(tmp_path, "needs.txt")


@pytest.mark.parametrize(
    "line",
    [
        "--index-url https://me:hunter2@example.org/simple",
        "--extra-index-url=file:///wheels",
        "--trusted-host example.org",
        "-r ../other.txt",
        "-e /home/me/rich",
        "rich --config-settings a=b",
        "rich --hash=md5:00",
        "rich @ https://me:hunter2@example.org/rich.whl",
        "git+https://me:hunter2@example.org/rich",
        "git+https://example.org/rich@--upload-pack=x",
        "git+file:///home/me/rich",
        "git+https://example.org/rich#subdirectory=../..",
        "./rich",
        "rich-1.0-py3-none-any.whl",
        "rich===${HOME}",
        "${NAME}",
        "rich=1.0",
        "rich; unknown == '1'",
    ],
)
def test_anything_else_is_refused_with_its_line(line):
    with pytest.raises(CodeError, match=r"^needs\.txt, line 3: ") as caught:
        parse_requirements(f"numpy \\\n >=2\n{line}\n", "needs.txt")
    assert caught.value.reason is Reason.INVALID_REQUIREMENTS
    assert "hunter2" not in str(caught.value)


def test_unmet_requirements_come_with_the_installed_version():
    requirements = parse_requirements("pytest\nfedjob-client\npydantic<1\nno-such-package", "needs.txt")
    found = {required.name: version for required, version in unmet(requirements).items()}
    assert found.keys() == {"pydantic", "no-such-package"}
    assert found["pydantic"].startswith("2.")
    assert found["no-such-package"] is None
