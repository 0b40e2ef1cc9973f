"""Decide on the job in a manifest, before a server sends it."""

from collections.abc import Iterator
from pathlib import Path

import yaml
from pydantic import ValidationError

from fedjob_client.errors import ClientError, SettingsError
from fedjob_client.parameters import describe
from fedjob_client.site.admission import permitted
from fedjob_client.site.policy import Site
from fedjob_protocol.config import ClientConfig


def decisions(site: Site, manifest: Path) -> Iterator[tuple[str, ClientConfig | ClientError]]:
    """Check the job in a manifest: yield each group's name with its client's configuration, or with the refusal.

    Raises:
        SettingsError: The manifest cannot be read.
    """
    try:
        spec = yaml.safe_load(manifest.read_text(encoding="utf-8"))["spec"]
        for group in spec["clientGroups"]:
            data = {**spec.get("data", {"name": "own"}), **group.get("data", {})}
            if partition := data.get("partition"):
                data["partition"] = {**partition, "index": 0, "count": 1}
            model = {name: spec["model"][name] for name in ("name", "parameters", "exclude") if name in spec["model"]}
            about = {"jobUid": "job", "jobName": "job", "name": "client", "trainer": group.get("trainer")}
            about["epochs"] = spec.get("training", {}).get("epochs")
            wanted = ClientConfig.model_validate({**about, "model": model, "data": data})
            try:
                yield group["name"], permitted(site, wanted)
            except ClientError as error:
                yield group["name"], error
    except ValidationError as error:
        raise SettingsError(f"{manifest}: {describe(error, ClientConfig)}") from None
    except (OSError, UnicodeDecodeError, yaml.YAMLError, KeyError, TypeError, ValueError) as error:
        raise SettingsError(f"{manifest} is not a valid manifest: {type(error).__name__}: {error}") from error
