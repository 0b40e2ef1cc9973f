"""The device list: a file that tests write and the plugin reads."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Devices:
    """The devices that the plugin advertises."""

    count: int
    unhealthy: list[str] = field(default_factory=list)
    """Names of unhealthy devices."""
    refuses: bool = False
    """Whether allocation fails even though the scheduler sees free devices."""

    def names(self) -> list[str]:
        """Names of all devices."""
        return [f"gpu-{number}" for number in range(self.count)]

    def write(self, file: Path) -> None:
        """Replace the file atomically."""
        new = file.with_suffix(".new")
        new.write_text(json.dumps(asdict(self)), encoding="utf-8")
        new.replace(file)

    @classmethod
    def read(cls, file: Path) -> "Devices":
        """Read a file."""
        return cls(**json.loads(file.read_text(encoding="utf-8")))
