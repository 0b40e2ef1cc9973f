"""The certificate authority of a federation's hub, and the TLS certificates that it issues for the hub.

Sites get the authority with their invitation, so the hub needs no public certificate. The keys are on the curve P-256,
which every proxy supports.
"""

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from fedjob_protocol._privacy.certificates import _SIGNS_CERTIFICATES, VALID_FROM, VALID_UNTIL

CERTIFICATE_TIME: Final = timedelta(days=90)
CLOCK_SKEW: Final = timedelta(days=1)
MAX_CROSS_CERTIFICATES: Final = 50
"""OpenSSL follows a chain of at most 100 certificates, and takes 100 kB."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HubAuthority:
    """An authority, as PEM."""

    key: str = field(repr=False)
    certificate: str
    cross_certificates: tuple[str, ...] = ()
    """This and earlier authorities, each signed by the one before, newest first.
    So a site can verify the hub with any of them, though their keys are gone."""

    @classmethod
    def create(cls, previous: "HubAuthority | None" = None) -> "HubAuthority":
        """Return an authority with a new key, which the previous one signs."""
        key = ec.generate_private_key(ec.SECP256R1())
        chain: tuple[str, ...] = ()
        if previous:
            cross_signed = _authority_certificate(key, issuer=_loaded(previous.key))
            chain = (cross_signed, *previous.cross_certificates)
        self_signed = _authority_certificate(key, issuer=key)
        return cls(key=_pem(key), certificate=self_signed, cross_certificates=chain[:MAX_CROSS_CERTIFICATES])

    def issue(self, hosts: Iterable[str], now: datetime) -> str:
        """Return a new key, its certificate for these names and addresses, and the chain."""
        key = ec.generate_private_key(ec.SECP256R1())
        builder = (
            x509.CertificateBuilder(not_valid_before=now - CLOCK_SKEW, not_valid_after=now + CERTIFICATE_TIME)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.SubjectAlternativeName(map(_alternative_name, hosts)), critical=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        )
        return "".join([_pem(key), _signed(builder, key, _loaded(self.key)), *self.cross_certificates])


def _authority_certificate(key: ec.EllipticCurvePrivateKey, issuer: ec.EllipticCurvePrivateKey) -> str:
    builder = (
        x509.CertificateBuilder(not_valid_before=VALID_FROM, not_valid_after=VALID_UNTIL)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(_SIGNS_CERTIFICATES, critical=True)
    )
    return _signed(builder, key, issuer)


def _signed(
    builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey, issuer: ec.EllipticCurvePrivateKey
) -> str:
    builder = (
        builder.subject_name(_name(key))
        .issuer_name(_name(issuer))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.public_key()), critical=False)
    )
    return builder.sign(issuer, SHA256()).public_bytes(Encoding.PEM).decode()


def _name(key: ec.EllipticCurvePrivateKey) -> x509.Name:
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key()).digest[:8].hex()
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"fedjob hub {identifier}")])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host.rstrip("."))


def _pem(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _loaded(pem: str) -> ec.EllipticCurvePrivateKey:
    key = load_pem_private_key(pem.encode(), password=None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)  # as `create` has made it
    return key
