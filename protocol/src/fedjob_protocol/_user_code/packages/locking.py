"""Turn a job's requirements into the wheels that its bundle needs on top of this Python's image."""

import platform
import sys
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from packaging.utils import canonicalize_name
from packaging.version import Version

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.packages.dependencies import image_packages, needs_of
from fedjob_protocol._user_code.packages.resolver import Era, Resolver
from fedjob_protocol._user_code.packages.uv import UvError
from fedjob_protocol._user_code.packages.wheelhouse import Wheel, Wheelhouse
from fedjob_protocol._user_code.requirement_lines import Direct, with_extras
from fedjob_protocol._user_code.requirements import Listed, Required

MAX_NAMED: Final = 8
_COMPATIBLE: Final = frozenset(
    {"annotated-types", "pydantic", "pydantic-core", "typing-extensions", "typing-inspection"}
)
"""Every ``pip freeze`` pins some of these. They compute nothing, and keep their interface within a major version."""


@dataclass(frozen=True, kw_only=True)
class Locker:
    """Locks one list of requirements. It builds each of its own wheels once, also for several locks."""

    listed: Listed
    wheelhouse: Wheelhouse
    is_for_scripts: bool
    era: Era | None = None
    notes: list[str] = field(default_factory=list, init=False)
    """Sentences on all that is listed but not installed. They are complete once `wheels` has returned."""

    def wheels(self, further: Collection[str]) -> list[Wheel]:
        """Return the wheels for the requirements and some further lines; raise `CodeError` if there are none."""
        lines = {wheel.name: f"{self._name(package)} @ {wheel.path.as_uri()}" for package, wheel in self.direct.items()}
        resolver = Resolver(
            uv=self.wheelhouse.uv,
            image=image_packages(),
            is_for_scripts=self.is_for_scripts,
            era=self.era,
            constraints=self.listed.constraints,
            overrides=[lines[name] for name in sorted(self._needed_by_url)],
        )
        versions = resolver.resolve(self._required, [*lines.values(), *sorted(further)])
        of_index = {name: version for name, version in versions.items() if name not in lines}
        hashes = {required.name: required.hashes for required in self.listed.required if required.hashes}
        direct = {wheel.name: wheel for wheel in self.direct.values()}
        return [*direct.values(), *self.wheelhouse.from_index(of_index, hashes)]

    def oldest_releases(self, names: Iterable[str]) -> list[str]:
        """Return lines that pin some packages to the lower bounds in their requirements, as far as they have any."""
        of_projects = (
            need for item, wheel in self.direct.items() for need in needs_of(wheel.distribution, item.extras)
        )
        needs = [(need.name, need.versions) for need in self._required]
        needs += [(canonicalize_name(need.name), need.specifier) for need in of_projects]
        wanted = set(map(canonicalize_name, names))
        bounds = ((name, bound) for name, versions in needs if name in wanted for bound in versions)
        return [f"{name}=={bound.version}" for name, bound in bounds if bound.operator in (">=", "~=")]

    @property
    def requirements(self) -> list[str]:
        """The names and versions that a pod has to have."""
        return [*map(str, self._required), *map(self._name, self.direct)]

    @cached_property
    def direct(self) -> dict[Direct, Wheel]:
        """The wheels of the repositories, URLs and paths."""
        wheels: dict[Direct, Wheel] = {}
        for package in self.listed.direct:
            try:
                wheel = self.wheelhouse.direct(package, is_dated=self.era is not None)
            except UvError as error:
                if not package.is_optional:
                    raise
                self.notes.append(f"only the project's dependencies are installed: {error}")
                continue
            if wheel.left_out:
                self.notes.append(f"{wheel.name} is built without {shortened(list(wheel.left_out), MAX_NAMED)}")
            for other in wheels.values():
                if other.name == wheel.name and other.origin != wheel.origin:
                    problem = f"{wheel.name} is required twice, {other.origin} and {wheel.origin}"
                    raise CodeError(Reason.INVALID_REQUIREMENTS, f"{problem}; keep one")
            wheels[package] = wheel
        return wheels

    @cached_property
    def _required(self) -> list[Required]:
        """The requirements, without older versions of the few libraries of which fedjob needs its own in a script."""
        image = image_packages() if self.is_for_scripts else {}
        kept = {name: image[name].version for name in _COMPATIBLE & image.keys()}
        older = [need for need in self.listed.required if need.name in kept and _is_outdated(need, kept[need.name])]
        if pins := ", ".join(f"{need.name} {kept[need.name]} for {need}" for need in older):
            self.notes.append(f"fedjob needs the image's later releases of some libraries: {pins}")
        return [required for required in self.listed.required if required not in older]

    def _name(self, package: Direct) -> str:
        name = self.direct[package].name
        extras = {extra for other, wheel in self.direct.items() if wheel.name == name for extra in other.extras}
        return with_extras(name, tuple(sorted(extras)))

    @cached_property
    def _needed_by_url(self) -> set[str]:
        """The packages that a built wheel requires by a URL, which uv must not fetch itself."""
        listed = {wheel.name for wheel in self.direct.values()}
        names = set()
        for package, wheel in self.direct.items():
            for need in needs_of(wheel.distribution, package.extras):
                if need.url and canonicalize_name(need.name) not in listed:
                    problem = f"{wheel.name} needs {need.name} from a URL, which only its build tells"
                    remedy = f"name a requirements file that has the line `{quoted(str(need))}` too"
                    raise CodeError(Reason.INVALID_REQUIREMENTS, f"{problem}; {remedy}")
                if need.url:
                    names.add(str(canonicalize_name(need.name)))
        return names


def _is_outdated(required: Required, version: str) -> bool:
    """Return whether a requirement pins an earlier release with the same major version."""
    pins = [Version(pin.version) for pin in required.versions if pin.operator == "==" and "*" not in pin.version]
    return any(pin < Version(version) and pin.major == Version(version).major for pin in pins)


def excluded_notes(listed: Listed) -> list[str]:
    """Return a note on the packages that are listed only for another Python or system."""
    names = {required.name for required in listed.required}
    lines = [
        f"{package} ({marker})"
        for package, marker in listed.excluded
        if not (isinstance(package, Required) and package.name in names)
    ]
    python = f"Python {platform.python_version()} on {sys.platform}"
    return [f"not installed, since their markers exclude {python}: {shortened(lines, MAX_NAMED)}"] if lines else []
