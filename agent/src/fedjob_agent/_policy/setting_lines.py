"""Read a file in which people write one setting in a line. It may hold passwords, so no error quotes it."""

from pathlib import Path

from fedjob_client.errors import SettingsError
from fedjob_protocol._storage.text import EncodingError, decode_text


def setting_lines(file: Path) -> dict[int, str]:
    """Return the lines by number, without blanks and comments. An absent file has none; raise `SettingsError`."""
    try:
        text = decode_text(file.read_bytes())
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise SettingsError(f"{file} cannot be read: {error.strerror}; check its permissions") from None
    except EncodingError as error:
        raise SettingsError(f"{file}: {error}") from None
    if "\0" in text:
        raise SettingsError(f"{file} is no plain text; save it as UTF-8")
    lines = enumerate(map(str.strip, text.splitlines()), 1)
    return {number: line for number, line in lines if line and not line.startswith("#")}
