"""MinIO behind nginx, which terminates TLS and can respond with its own error pages."""

import enum
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from string import Template

from . import stores
from .certificates import Authority
from .debian import unpack
from .s3 import CREDENTIALS
from .servers import launch, wait_until_listening

# An outage lasts while the file with its name exists, so it needs no reload. Without a master
# process, killing nginx leaves no worker behind.
CONFIGURATION = Template("""
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    scgi_temp_path temp;
    uwsgi_temp_path temp;
    map $$upstream_addr $$is_refused { "" 1; default 0; }
    map $$request_method:$$uri $$wal_outage {
        ~^GET:.*/wal/[^/]+/[0-9a-f]+$$ WAL_NOT_FOUND;
        default none;
    }
    log_format request "$$status $$request_method $$request_uri";
    access_log access.log;
    access_log refused.log request if=$$is_refused;
    server {
        listen 127.0.0.1:$port ssl;
        ssl_certificate "$identity";
        ssl_certificate_key "$identity";
        ssl_protocols TLSv1.2 TLSv1.3;
        client_max_body_size 0;
        root outages;
        if (-f $$document_root/BAD_GATEWAY) { return 502; }
        if (-f $$document_root/NOT_FOUND) { return 404; }
        if (-f $$document_root/$$wal_outage) { return 404; }
        location / {
            proxy_pass http://127.0.0.1:$store_port;
            proxy_http_version 1.1;
            # The signature covers the host and its port.
            proxy_set_header Host $$http_host;
            proxy_request_buffering off;
            proxy_buffering off;
        }
    }
}
""")


class Outage(enum.Enum):
    BAD_GATEWAY = "502 to every request"
    NOT_FOUND = "404 to every request"
    # Listings and summaries work, so a takeover could mistake this for the end of the log.
    WAL_NOT_FOUND = "404 to reads of the write-ahead log"


def install() -> Path:
    return unpack("nginx", "usr/sbin/nginx")


def install_with_store() -> None:
    install()
    stores.install("minio")


class Nginx:
    """Both servers are killed when `stack` closes. The bucket is empty."""

    def __init__(self, stack: ExitStack, work: Path) -> None:
        self.work = work
        for name in "minio", "outages":
            (work / name).mkdir(parents=True)
        bucket = stores.start(stack, stores.install("minio"), work / "minio", work / "minio.log")
        self.authority = Authority(work / "certificates")
        port = stores.unused_port()
        identity = self.authority.issue("nginx")
        text = CONFIGURATION.substitute(port=port, identity=identity, store_port=bucket.port)
        (work / "nginx.conf").write_text(text)
        command = [str(install()), "-p", str(work), "-c", "nginx.conf", "-e", "stderr"]
        log = work / "nginx.log"
        wait_until_listening(launch(stack, command, work, log), port, log)
        variables = CREDENTIALS | {
            "AWS_ENDPOINT_URL": f"https://127.0.0.1:{port}",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CA_BUNDLE": str(self.authority.certificate),
        }
        self.store = stores.Store(f"s3://{bucket.name}", port, variables)

    @contextmanager
    def outage(self, outage: Outage) -> Iterator[None]:
        (self.work / "refused.log").write_text("")
        flag = self.work / "outages" / outage.name
        flag.touch()
        try:
            yield
        finally:
            flag.unlink()

    def refused(self) -> list[str]:
        """Returns the status, method and path of each request that the last outage has failed."""
        return (self.work / "refused.log").read_text().splitlines()
