"""Lay out a job's code for a person to read."""

import re
from collections.abc import Iterator

from fedjob_client._policy.job_code import code_files, outline, write_files
from fedjob_client._policy.mandate import Mandate
from fedjob_protocol._user_code.imports import Need


def review_lines(terms: Mandate) -> Iterator[str]:
    """Unpack a copy that never runs, and describe it; raise `RefusedError`."""
    digest, config, copy = terms.analysis.code, terms.config, terms.folder / "code"
    assert digest is not None
    files, code = code_files(terms.folder, digest), outline(terms.folder, digest, config)
    write_files(files, copy)
    yield "There is no sandbox. Approved code can read all of this user's files, also withheld columns and keys."
    yield "It can send them anywhere, past the policy, secure aggregation and the audit log."
    yield f"Read it first, in {copy}"
    yield "That is a copy: a change there does not change what runs."
    yield f"Digest of the code: {digest}"
    for name, content in sorted(files.items()):
        warning = (
            "; has invisible characters or an odd encoding, which can disguise code"
            if _is_disguised(name, content)
            else ""
        )
        yield f"- {name} ({len(content)} bytes{warning})"
    for reference in (config.trainer, config.algorithm.name if config.algorithm else None):
        if reference:
            yield f"{reference} comes from {'these files' if code.has(reference) else 'the installation at this site'}."
    if code.libraries:
        yield f"Its import statements name: {', '.join(sorted(code.libraries))}"
    if missing := code.missing(Need.OPTIONAL):
        yield f"This site lacks {', '.join(missing)}, which it may need. Nothing is installed for a job."


def _is_disguised(name: str, content: bytes) -> bool:
    text = content.decode("utf-8-sig", errors="replace") if name.endswith(".py") else ""
    codings = re.findall(r"coding[:=][ \t]*([-\w.]+)", "\n".join(text.split("\n")[:2]))
    if any(coding.lower() not in {"utf-8", "utf8", "ascii"} for coding in codings):  # it may end a comment unseen
        return True
    return not text.replace("\r\n", "").replace("\n", "").replace("\t", "").isprintable()
