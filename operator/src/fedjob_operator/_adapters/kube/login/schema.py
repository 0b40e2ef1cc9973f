"""The entries of a kubeconfig. Unknown fields are skipped, as by kubectl."""

from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, Base64Bytes, BaseModel, ConfigDict, Field, ValidationError, model_validator
from pydantic.alias_generators import to_camel

from fedjob_operator._api.problems import path_of
from fedjob_protocol._kubernetes.errors import LoginError

File = Annotated[Path, AfterValidator(lambda path, info: info.context.parent / path)]
"""A path that is relative to the kubeconfig which names it. `Section.parse` passes that file as ``info.context``."""


class Section(BaseModel):
    """A mapping in which an empty value counts as absent."""

    model_config = ConfigDict(frozen=True, alias_generator=lambda name: name.replace("_", "-"))

    @model_validator(mode="before")
    @classmethod
    def _drop_empty(cls, document: Any) -> Any:
        if not isinstance(document, dict):
            return document
        return {key: value for key, value in document.items() if value not in (None, "")}

    @classmethod
    def parse(cls, document: Any, origin: Path | str) -> Self:
        """Check a document from a file or a program; errors never quote it, since it has credentials."""
        try:
            return cls.model_validate(document, context=origin)
        except ValidationError as error:
            first = error.errors()[0]
            problem = "expected a mapping" if first["type"] == "model_type" else first["msg"]
            parts = (str(origin), path_of(first["loc"]), problem)
            raise LoginError(": ".join(part for part in parts if part)) from None


class CamelSection(Section):
    """A section with keys in camel case."""

    model_config = ConfigDict(alias_generator=to_camel)


class Extension(Section):
    """Settings for another program."""

    name: str = ""
    extension: Any = None


class ClusterEntry(Section):
    """The address of an API server, and how to verify it."""

    server: str = ""
    tls_server_name: str | None = None
    insecure_skip_tls_verify: bool = Field(default=False, strict=True)
    certificate_authority: File | None = None
    certificate_authority_data: Base64Bytes = b""
    proxy_url: str = Field("", repr=False)
    disable_compression: bool = False
    extensions: tuple[Extension, ...] = ()


class Variable(Section):
    """An environment variable of a plugin."""

    name: str
    value: str = Field("", repr=False)


class Plugin(CamelSection):
    """A program that prints credentials."""

    command: str = ""
    args: tuple[str, ...] = ()
    env: tuple[Variable, ...] = ()
    api_version: str = ""
    install_hint: str = ""
    provide_cluster_info: bool = False
    interactive_mode: str = "IfAvailable"


class Provider(Section):
    """A login that is built into kubectl."""

    name: str = ""
    config: dict[str, str | None] = Field({}, repr=False)


class UserEntry(Section):
    """Credentials, and the user to impersonate."""

    client_certificate: File | None = None
    client_certificate_data: Base64Bytes = b""
    client_key: File | None = None
    client_key_data: Base64Bytes = Field(b"", repr=False)
    token: str = Field("", repr=False)
    token_file: File | None = Field(None, alias="tokenFile")
    username: str = ""
    password: str = Field("", repr=False)
    plugin: Plugin | None = Field(None, alias="exec")
    auth_provider: Provider | None = None
    as_user: str = Field("", alias="as")
    as_uid: str = ""
    as_groups: tuple[str, ...] = ()
    as_user_extra: dict[str, tuple[str, ...]] = Field({})


class ContextEntry(Section):
    """The names of a cluster, a user and a namespace."""

    cluster: str = ""
    user: str = ""
    namespace: str = ""


class NamedEntry(Section):
    """An item of ``clusters``, ``users`` or ``contexts``. It has a name, and the one section of its kind."""

    name: str = ""
    cluster: ClusterEntry = ClusterEntry.model_construct()
    user: UserEntry = UserEntry.model_construct()
    context: ContextEntry = ContextEntry()


class Kubeconfig(Section):
    """One file."""

    api_version: Literal["v1"] = Field("v1", alias="apiVersion")
    kind: Literal["Config"] = "Config"
    current_context: str = ""
    clusters: tuple[NamedEntry, ...] = ()
    users: tuple[NamedEntry, ...] = ()
    contexts: tuple[NamedEntry, ...] = ()
