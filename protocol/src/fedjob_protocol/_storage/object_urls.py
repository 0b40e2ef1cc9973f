"""Recognize and check the URLs of object stores."""

import re
from typing import Final

SCHEMES: Final = ("s3", "gs", "az")
TEST_PATHS: Final = ("testPath", "test_path")
"""Spellings of the parameter of a data set that may be a URL too."""
# A scheme of one letter is a drive of Windows.
_URL: Final = re.compile(r"([A-Za-z][A-Za-z0-9+.-]{1,31})://([^/]*)/?(.*)", re.DOTALL)


def url_parts(text: str) -> tuple[str, str, str] | None:
    """Return scheme, bucket and key of any URL, or ``None`` for a path. The key is literal, not percent-encoded."""
    match = _URL.fullmatch(text)
    return (match[1], match[2], match[3]) if match else None


def is_object_url(text: str) -> bool:
    """Return whether a text starts with the scheme of an object store."""
    parts = url_parts(text)
    return parts is not None and parts[0] in SCHEMES


def url_problem(text: str) -> str | None:
    """Return why a URL cannot be used, or ``None`` for a path or a good URL.

    The message quotes only the scheme, since the rest may contain credentials.
    """
    if (parts := url_parts(text)) is None:
        return None
    scheme, bucket, key = parts
    form = f"write {scheme}://BUCKET/KEY"
    if scheme not in SCHEMES:
        return f"{scheme}:// is not supported; use a path, or a URL that starts with s3://, gs:// or az://"
    if "@" in bucket or ":" in bucket or "?" in text:
        return f"the URL has credentials, a port or a query; {form}, and set those in environment variables"
    if not re.fullmatch(r"[A-Za-z0-9$][A-Za-z0-9._-]*", bucket):
        return f"the URL has no valid bucket; {form}"
    if re.fullmatch(r"[0-9]+(\.[0-9]+){3}", bucket):  # no store allows such a name
        return f"the URL has an address in place of the bucket; {form}, and set the endpoint in an environment variable"
    segments = key.removesuffix("/").split("/") if key else []
    has_invalid_segment = any(segment in ("", ".", "..") for segment in segments)
    has_control_character = re.search(r"[\x00-\x1f\x7f]", key)
    if has_invalid_segment or has_control_character:
        return f"the URL has a control character, or a part that is empty, . or ..; {form}"
    return None
