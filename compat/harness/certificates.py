"""A private certificate authority for servers and clients on loopback."""

from pathlib import Path

from .tools import run

REQUEST = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]


class Authority:
    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.directory = directory
        self.certificate = directory / "ca.crt"
        self.key = directory / "ca.key"
        files = ["-out", self.certificate, "-keyout", self.key]
        usage = ["-addext", "keyUsage=critical,keyCertSign"]
        run([*REQUEST, "-nodes", "-subj", "/CN=Highwater test CA", *usage, *files])

    def issue(self, name: str) -> Path:
        """Returns a PEM file with a certificate for 127.0.0.1 and its key.

        The subject has no common name, which etcd's JSON gateway refuses if authentication is on.
        """
        certificate = self.directory / f"{name}.crt"
        key = self.directory / f"{name}.key"
        run(
            [
                *[*REQUEST, "-nodes", "-subj", f"/O={name}"],
                *["-CA", self.certificate, "-CAkey", self.key],
                *["-addext", "subjectAltName=IP:127.0.0.1"],
                *["-addext", "basicConstraints=CA:FALSE"],
                *["-out", certificate, "-keyout", key],
            ]
        )
        both = self.directory / f"{name}.pem"
        both.write_text(certificate.read_text() + key.read_text())
        return both
