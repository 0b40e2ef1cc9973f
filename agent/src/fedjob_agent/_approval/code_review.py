"""Unpack the code that a job brings, and describe it on the consent screen, so that a person can read it first.

Nothing is imported or run. The job's mandate names the digest of the code's archive, and the job's folder at the site.
"""

import re
from collections.abc import Iterator

from fedjob_agent._approval.description import reach_of_code
from fedjob_client._policy.job_code import code_files, outline, write_files
from fedjob_client._policy.mandate import Mandate
from fedjob_protocol._user_code.imports import ImportCertainty


def review_lines(mandate: Mandate) -> Iterator[str]:
    """Unpack a copy that never runs, and describe it; raise `RefusedError`."""
    digest = mandate.analysis.code
    config = mandate.config
    copy = mandate.folder / "code"
    assert digest is not None
    files = code_files(mandate.folder, digest)
    code = outline(mandate.folder, digest, config)  # its modules and imports
    write_files(files, copy)
    if mandate.pods:
        yield from reach_of_code(mandate.pods)
    else:
        yield "There is no sandbox. Approved code can read all of this user's files, also withheld columns and keys."
        yield "It can send them anywhere, past the policy, secure aggregation and the audit log."
    yield f"Read it first. Its text is below, and a copy that never runs is in {copy}"
    yield f"Digest of the code: {digest}"
    for name, content in sorted(files.items()):
        warning = ""
        if _is_disguised(name, content):
            warning = "; has invisible characters or an odd encoding, which can disguise code"
        yield f"- {name} ({len(content)} bytes{warning})"
    algorithm = config.algorithm.name if config.algorithm else None
    installation = "the pod's image" if mandate.pods else "the installation at this site"
    for reference in filter(None, (config.trainer, algorithm)):
        origin = "these files" if code.has(reference) else installation
        yield f"{reference} comes from {origin}."
    if code.libraries:
        yield f"Its import statements name: {', '.join(sorted(code.libraries))}"
    if mandate.pods:  # the libraries and the Python here say nothing about the image
        yield from (f"Some imports may not be listed: {error}" for error in code.syntax_errors)
        yield "Nothing is installed for a job. If the pod's image lacks a library, the job fails there."
    elif missing := code.missing(ImportCertainty.OPTIONAL):  # even libraries that it may do without
        yield f"This site lacks {', '.join(missing)}, which it may need. Nothing is installed for a job."


def _is_disguised(name: str, content: bytes) -> bool:
    """Return whether Python could read a source file differently from a person."""
    if not name.endswith(".py"):
        return False
    text = content.decode("utf-8-sig", errors="replace")
    first_two_lines = "\n".join(text.split("\n")[:2])
    codings = re.findall(r"coding[:=][ \t]*([-\w.]+)", first_two_lines)
    # In an encoding such as UTF-7, ordinary characters can mean a line break, and so hide code in a comment.
    if any(coding.lower() not in {"utf-8", "utf8", "ascii"} for coding in codings):
        return True
    return not text.replace("\r\n", "").replace("\n", "").replace("\t", "").isprintable()
