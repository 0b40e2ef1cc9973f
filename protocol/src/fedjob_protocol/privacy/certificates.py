"""The authority of a job and the certificates of its pods, all derived from the job's key.

Ed25519 signatures need no random numbers, and nothing here depends on the time. So each operator derives the same
bytes, and nothing has to be stored or renewed.
"""

from base64 import b64encode
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from fedjob_protocol.credentials import AGGREGATOR, certified_name, pod_holder, tls_secret

VALID_FROM: Final = datetime(1970, 1, 1, tzinfo=UTC)
VALID_UNTIL: Final = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""Means no expiry (RFC 5280, section 4.1.2.5)."""
_SIGNS_CERTIFICATES: Final = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


class Authority:
    """The authority of the job with this key."""

    def __init__(self, job_key: str) -> None:
        self._job_key = job_key
        self._key = self._derived_key("authority")
        self._identifier = x509.SubjectKeyIdentifier.from_public_key(self._key.public_key())
        # The name differs between jobs, since a proxy may trust several.
        self._name = _name(f"fedjob {self._identifier.digest[:6].hex()}")

    def certificate(self) -> str:
        """Return its own certificate, as PEM."""
        builder = (
            self._builder(self._key, self._name)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_SIGNS_CERTIFICATES, critical=True)
            .add_extension(self._identifier, critical=False)
        )
        return builder.sign(self._key, None).public_bytes(Encoding.PEM).decode()

    def issue(self, role: str, index: int, hosts: Sequence[str] = ()) -> str:
        """Return key and certificate of a pod, for its role and index and further host names.

        Both are DER in base64, with a space between them: as PEM, those of a thousand pods would fill a Secret.
        """
        key, pod = self._derived_key(pod_holder(role, index)), f"{role}-{index}"
        names = [certified_name(pod), *([certified_name(AGGREGATOR)] if role == AGGREGATOR else []), *hosts]
        issuer = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(self._identifier)
        builder = (
            self._builder(key, _name(pod))
            .add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
            .add_extension(issuer, critical=False)  # Python demands it from 3.13 on
        )
        private = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
        return b" ".join(map(b64encode, [private, builder.sign(self._key, None).public_bytes(Encoding.DER)])).decode()

    def _derived_key(self, holder: str) -> Ed25519PrivateKey:
        return Ed25519PrivateKey.from_private_bytes(tls_secret(self._job_key, holder))

    def _builder(self, key: Ed25519PrivateKey, subject: x509.Name) -> x509.CertificateBuilder:
        public = key.public_key()
        return x509.CertificateBuilder(
            issuer_name=self._name,
            subject_name=subject,
            public_key=public,
            serial_number=int.from_bytes(public.public_bytes_raw()[:8]) + 1,
            not_valid_before=VALID_FROM,
            not_valid_after=VALID_UNTIL,
        )


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])
