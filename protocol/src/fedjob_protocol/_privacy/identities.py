"""The lasting keys of a party in secure sums.

A party's *identity* is its public Ed25519 key. With it, the party signs the statement (`Ready`) that announces its
input and its fresh key for one attempt, so the coordinator cannot exchange that key. A *tag* is a keyed hash of the
input: it shows that two attempts have the same input, and tells nothing else about it.
"""

from collections.abc import Iterable

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, hmac
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from fedjob_protocol._privacy.secure_api import Ready, signed_part

_PREFIX = "ed25519:"


def derived(secret: bytes, label: str) -> bytes:
    """Return a key of 32 bytes for one use of a secret."""
    return HKDF(hashes.SHA256(), length=32, salt=None, info=f"fedjob/{label}".encode()).derive(secret)


class IdentityKey:
    """Signs and tags for one party. Both keys follow from its secret."""

    def __init__(self, secret: bytes) -> None:
        self._signing = Ed25519PrivateKey.from_private_bytes(derived(secret, "identity"))
        self._tagging = derived(secret, "tag")
        self.public = _PREFIX + self._signing.public_key().public_bytes_raw().hex()

    def signed(self, ready: Ready) -> Ready:
        """Return a statement with this party's signature."""
        return ready.model_copy(update={"signature": self._signing.sign(signed_part(ready)).hex()})

    def sign(self, statement: str) -> str:
        """Return the signature of a digest from ``digest_of``, whose label says what it is for."""
        return self._signing.sign(statement.encode()).hex()

    def tag(self, digest: str, data: bytes | Iterable[memoryview]) -> str:
        """Return a tag of an input, and of a digest that describes it. Without the key, guesses cannot be tested."""
        mac = hmac.HMAC(self._tagging, hashes.SHA256())
        mac.update(digest.encode())
        for block in [data] if isinstance(data, bytes | bytearray | memoryview) else data:
            mac.update(block)
        return mac.finalize().hex()

    def fast_tag(self, digest: str, blocks: Iterable[memoryview]) -> str:
        """Return a tag of a large input, several times as fast as `tag`.

        It is the `tag` of a GMAC (NIST SP 800-38D). That never leaves, so its nonce may repeat: it serves as a hash
        with a secret key, under which two inputs of n blocks collide with a probability of about n / 2^128.
        """
        gmac = Cipher(algorithms.AES256(derived(self._tagging, f"gmac/{digest}")), modes.GCM(bytes(12))).encryptor()
        for block in blocks:
            gmac.authenticate_additional_data(block)
        gmac.finalize()
        return self.tag(f"gmac/{digest}", gmac.tag)


def is_signed(ready: Ready) -> bool:
    """Return whether a statement was signed by the identity that it names."""
    return is_signed_by(ready.identity, signed_part(ready).decode(), ready.signature)


def is_signed_by(identity: str, statement: str, signature: str) -> bool:
    """Return whether a public key has signed a digest."""
    try:
        key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(identity.removeprefix(_PREFIX)))
        key.verify(bytes.fromhex(signature), statement.encode())
    except (InvalidSignature, ValueError):
        return False
    return True
