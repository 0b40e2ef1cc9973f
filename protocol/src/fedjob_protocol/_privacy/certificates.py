"""The certificate authority of a job, and the certificates of its pods, all derived from the job's key.

The keys are on the curve P-256, since BoringSSL, and with it Envoy, does not offer Ed25519 by default. Signatures need
no random numbers (RFC 6979), and nothing here depends on the time. So each operator derives the same bytes, and nothing
has to be stored or renewed.
"""

from base64 import b64encode
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, TypeAlias

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from fedjob_protocol._privacy.credentials import AGGREGATOR, certified_name, pod_holder, tls_secret

VALID_FROM: Final = datetime(1970, 1, 1, tzinfo=UTC)
VALID_UNTIL: Final = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""The date that stands for no expiry (RFC 5280, section 4.1.2.5)."""
_P256_ORDER: Final = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_P256_HEADER: Final = bytes.fromhex("3041 020100 3013 06072a8648ce3d0201 06082a8648ce3d030107 0427 3025 020101 0420")
"""The bytes before a private key in PKCS #8, without the optional public key (RFC 5915).

cryptography always adds the public key, but the keys of all pods have to fit into one Kubernetes Secret.
"""
_Key: TypeAlias = ec.EllipticCurvePrivateKey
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
        return self._signed(builder).public_bytes(Encoding.PEM).decode()

    def issue(self, role: str, index: int, hosts: Sequence[str] = ()) -> str:
        """Return key and certificate of a pod, for its role and index and further host names.

        Both are DER in base64, with a space between them: as PEM, those of a thousand pods would fill a Secret.
        """
        key = self._derived_key(pod_holder(role, index))
        pod = f"{role}-{index}"
        names = [certified_name(pod)]
        if role == AGGREGATOR:
            names.append(certified_name(AGGREGATOR))  # for callers that take any replica
        names.extend(hosts)
        issuer = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(self._identifier)
        builder = (
            self._builder(key, _name(pod))
            .add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
            .add_extension(issuer, critical=False)  # Python demands it from 3.13 on
        )
        certificate = self._signed(builder).public_bytes(Encoding.DER)
        return (b64encode(_pkcs8(key)) + b" " + b64encode(certificate)).decode()

    def node_key(self, index: int) -> str:
        """Return the key that the nodes of one client share, with a certificate for both ends of TLS, as PEM.

        The certificate is self-signed, so no pod of the job accepts it, except those that have the key.
        """
        key = self._derived_key(f"nodes/{index}")
        name = _name(f"nodes-{index}")
        uses = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
        builder = self._builder(key, name, issuer=name).add_extension(uses, critical=False)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return (private + self._signed(builder, key).public_bytes(Encoding.PEM)).decode()

    def _derived_key(self, holder: str) -> _Key:
        secret = int.from_bytes(tls_secret(self._job_key, f"p256/{holder}"))
        private_value = secret % (_P256_ORDER - 1) + 1  # a valid key is from 1 to the order less 1
        return ec.derive_private_key(private_value, ec.SECP256R1())

    def _signed(self, builder: x509.CertificateBuilder, key: _Key | None = None) -> x509.Certificate:
        key = key or self._key
        try:
            return builder.sign(key, SHA256(), ecdsa_deterministic=True)
        except (TypeError, UnsupportedAlgorithm):
            # cryptography 44, which Flower 1.22 demands, or OpenSSL before 3.2. Only the signature differs, so the
            # certificates of two operators still verify each other.
            return builder.sign(key, SHA256())

    def _builder(self, key: _Key, subject: x509.Name, issuer: x509.Name | None = None) -> x509.CertificateBuilder:
        public = key.public_key()
        # The serial number must be positive, unique and reproducible, so it comes from the key.
        coordinate = public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)[-32:]
        return x509.CertificateBuilder(
            issuer_name=issuer or self._name,
            subject_name=subject,
            public_key=public,
            serial_number=int.from_bytes(coordinate[:8]) + 1,
            not_valid_before=VALID_FROM,
            not_valid_after=VALID_UNTIL,
        )


def _pkcs8(key: _Key) -> bytes:
    return _P256_HEADER + key.private_numbers().private_value.to_bytes(32)


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])
