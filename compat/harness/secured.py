"""Settings that give either broker an authorizer, and TLS and SASL listeners."""

from collections.abc import Iterable, Mapping

from .tools import ROOT

STORES = ROOT / "tests" / "golden" / "tls"
AUTHORITY = STORES / "ca.pem"
"""Signed the broker's certificate, which is valid for localhost and 127.0.0.1."""
MODULES = "org.apache.kafka.common.security"
SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")
INITIAL_USERS = "highwater.scram.initial.users"
"""Kafka ignores this setting, and is given the same users when its directory is formatted."""

TOKEN_KEY = "delegation.token.secret.key=token-secret"
KEY_STORE = [
    f"ssl.keystore.location={STORES / 'keytool.jks'}",
    "ssl.keystore.password=store-secret",
    "ssl.key.password=key-secret",
]


def authorizer(*super_users: str, allow_without_acls: bool) -> list[str]:
    return [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        f"allow.everyone.if.no.acl.found={str(allow_without_acls).lower()}",
        "super.users=" + ";".join(f"User:{name}" for name in super_users),
    ]


def sasl(protocol: str, passwords: Mapping[str, str]) -> list[str]:
    """Enables PLAIN, with these users, and SCRAM on the listener of `protocol`."""
    prefix = f"listener.name.{protocol.lower()}"
    users = " ".join(f'user_{name}="{password}"' for name, password in passwords.items())
    return [
        f"sasl.enabled.mechanisms=PLAIN,{','.join(SCRAM)}",
        f"{prefix}.plain.sasl.jaas.config={MODULES}.plain.PlainLoginModule required {users};",
        *(
            f"{prefix}.{name.lower()}.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;"
            for name in SCRAM
        ),
    ]


def scram_users(passwords: Mapping[str, str]) -> str:
    """The setting that creates these users, with a credential for each SCRAM mechanism."""
    return f"{INITIAL_USERS}=" + ";".join(
        f"{mechanism}=[name={name},password={password}]"
        for name, password in passwords.items()
        for mechanism in SCRAM
    )


def format_options(settings: Iterable[str]) -> list[str]:
    """The options of Kafka's storage tool that create the users of `scram_users`."""
    users = dict(setting.split("=", 1) for setting in settings).get(INITIAL_USERS)
    return [f"--add-scram={user}" for user in users.split(";")] if users else []


def java_options(settings: Iterable[str]) -> list[str]:
    """Kafka opens a JWKS URL only if a system property also names it."""
    url = dict(line.split("=", 1) for line in settings).get("sasl.oauthbearer.jwks.endpoint.url")
    return [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"] if url else []


def listeners(addresses: Mapping[str, str], controller: str | None = None) -> list[str]:
    """One listener for each security protocol in `addresses`, named after the protocol."""
    advertised = ",".join(f"{protocol}://{address}" for protocol, address in addresses.items())
    protocols = ",".join(f"{protocol}:{protocol}" for protocol in addresses)
    return [
        f"listeners={advertised}" + (f",CONTROLLER://{controller}" if controller else ""),
        f"advertised.listeners={advertised}",
        f"listener.security.protocol.map=CONTROLLER:PLAINTEXT,{protocols}",
        *(KEY_STORE if any(protocol.endswith("SSL") for protocol in addresses) else ()),
    ]
