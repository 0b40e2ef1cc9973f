"""Read a file in which people write one setting in a line. It may hold passwords, so no error quotes it."""

import codecs
from pathlib import Path

from fedjob_client.errors import SettingsError


def setting_lines(file: Path) -> dict[int, str]:
    """Return the lines by number, without blanks and comments. An absent file has none; raise `SettingsError`."""
    try:
        content = file.read_bytes()
        is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))  # as PowerShell's > writes it
        text = content.decode("utf-16" if is_utf16 else "utf-8-sig")
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise SettingsError(f"{file} cannot be read: {error.strerror}; check its permissions") from None
    except UnicodeError:
        raise SettingsError(f"{file} has an unknown encoding; save it as UTF-8") from None
    if "\0" in text:
        raise SettingsError(f"{file} is no plain text; save it as UTF-8")
    lines = enumerate(map(str.strip, text.splitlines()), 1)
    return {number: line for number, line in lines if line and not line.startswith("#")}
