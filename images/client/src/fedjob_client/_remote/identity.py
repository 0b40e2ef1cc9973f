"""Make a throwaway key with a self-signed certificate, for one end of a link over `tls`."""

from dataclasses import dataclass, field
from datetime import timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from fedjob_protocol._runtime.process import utc_now


@dataclass(frozen=True, slots=True)
class Identity:
    """A key and its certificate, each in PEM."""

    key: str = field(repr=False)
    certificate: str

    @property
    def pem(self) -> str:
        """Both in one text."""
        return self.key + self.certificate


def new_identity(name: str) -> Identity:
    """Return a new key, with a name in its certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now = utc_now()
    builder = x509.CertificateBuilder(
        issuer_name=subject,
        subject_name=subject,
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=1),  # the clocks of two nodes may differ
        not_valid_after=now + timedelta(days=3650),  # a pod may wait long in a queue
    )
    pem = serialization.Encoding.PEM
    key_text = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return Identity(key_text.decode(), builder.sign(key, hashes.SHA256()).public_bytes(pem).decode())
