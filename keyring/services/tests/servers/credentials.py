"""The certificates and JWTs of a test."""

import base64
import datetime
import ipaddress
import json
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

PEM = serialization.Encoding.PEM


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def from_base64url(text):
    return base64.urlsafe_b64decode(text + "==")


def replace(path, content):
    """Members may be reading it."""
    path.with_suffix(".new").write_bytes(content)
    path.with_suffix(".new").replace(path)
    return str(path)


class Issuer:
    """A CA that also signs JWTs, as a platform does."""

    def __init__(self, folder, name):
        self.folder, self.key = folder, ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        own = self.start(self.name, self.key, 1).add_extension(x509.BasicConstraints(True, None), True)
        self.ca = replace(folder / f"{name}.pem", own.sign(self.key, hashes.SHA256()).public_bytes(PEM))

    def start(self, subject, key, days):
        now = datetime.datetime.now(datetime.UTC)
        life = now - datetime.timedelta(days=9), now + datetime.timedelta(days=days)
        return x509.CertificateBuilder(
            self.name, subject, key.public_key(), x509.random_serial_number(), *life
        )

    def certificate(self, name, days=1):
        """The path of a certificate for 127.0.0.1, with its key."""
        key = ec.generate_private_key(ec.SECP256R1())
        usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
        host = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
        built = self.start(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]), key, days)
        signed = built.add_extension(usage, False).add_extension(host, False).sign(self.key, hashes.SHA256())
        secret = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return replace(self.folder / f"{name}.pem", signed.public_bytes(PEM) + secret)

    def public_key(self):
        return (
            self.key.public_key().public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()
        )

    def token_file(self, life=86400, name="token", **claims):
        now = int(time.time())
        claims = {"sub": "coffer", "aud": ["vault"], "iat": now - 9000, "exp": now + life, **claims}
        signed = base64url(b'{"alg":"ES256"}') + "." + base64url(json.dumps(claims).encode())
        r, s = utils.decode_dss_signature(self.key.sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
        return replace(
            self.folder / name, f"{signed}.{base64url(r.to_bytes(32) + s.to_bytes(32))}\n".encode()
        )


def is_expired(jwt):
    return json.loads(from_base64url(jwt.split(".")[1]))["exp"] < time.time()
