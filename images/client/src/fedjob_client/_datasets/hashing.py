"""Turn texts, such as patient ids and file paths, into 64-bit keys that are the same on every machine.

Readers keep these keys in place of the texts. The held-out split and the partitions are computed from them, so they
do not depend on the order of a file's rows. The hash is fast, not cryptographic: it does not anonymise an id.
"""

from collections.abc import Iterable

import numpy as np
import xxhash

from fedjob_client.data.dataset import Array


def key_of(text: str) -> int:
    """Return a hash of 64 bits that is the same on every machine."""
    return xxhash.xxh3_64_intdigest(text.encode(errors="surrogatepass"))


def keys_of(texts: Iterable[str]) -> Array:
    """Return `key_of` each text, as uint64."""
    return np.fromiter(map(key_of, texts), np.uint64)
