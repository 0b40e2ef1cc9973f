"""Decide which client groups get the user's code with a submitted job, and pack it into an archive.

A group on a stock image needs the code. A group with a custom image keeps the trainer in it, unless the user asks
otherwise. If the kind is unknown, the code is a *fallback*, which runs only if the image lacks the trainer. A
federation's sites get an archive too. The cluster adds the packages, and runs the imports.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from fedjob._cluster.client import Cluster
from fedjob._cluster.code.config_map import MAX_ARCHIVE_BYTES, Archive
from fedjob._cluster.code.images import Image, brings_code, default_image, stock_name
from fedjob._cluster.code.selection import Folder
from fedjob._cluster.code.unsent import SHOWN, names_in, names_in_source, report_unsent
from fedjob._errors import FedjobError, UsageError, file_errors
from fedjob._local.code import Code
from fedjob._manifest.requirements import requirements_of
from fedjob._observer import inform, option, warn
from fedjob_operator._api.resolve import federation_group, runs_own_code, script_of, traits
from fedjob_operator._api.spec import CodeSpec
from fedjob_operator._api.types import Document, dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._packages import OUR_PACKAGES
from fedjob_protocol._policy.script_commands import ScriptCommand
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._user_code.bundle import packed
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.imports import module_files
from fedjob_protocol._user_code.preparation import SiteFiles
from fedjob_protocol._user_code.requirement_lines import split_extras
from fedjob_protocol._user_code.requirements import Required
from fedjob_protocol._user_code.selection import Selection, Why, names_module
from fedjob_protocol._user_code.settings import dockerfile, entry_modules
from fedjob_protocol._user_code.site_files import requirement_files

MAX_FILES: Final = 1000
MAX_UNPACKED_BYTES: Final = 32 << 20
MAX_LIST_BYTES: Final = 128 << 10
"""Limit of all paths of an archive. They go into an annotation, and all annotations have 256 KiB."""
_ON_TORCH: Final = frozenset(
    {"accelerate", "lightning", "monai", "nnunetv2", "peft", "pytorch_lightning", "timm", "torchvision"}
    | {"hydra", "transformers", "trl"}
)
"""Libraries with which a script trains on PyTorch, perhaps without importing that itself. Under Hydra, the settings
name the modules that do."""
_TORCH_MODULES: Final = "|".join(
    ["torch", r"(fedjob_client|safetensors)(\.|[ \t]+import[ \t]+)torch", *sorted(_ON_TORCH)]
)


@dataclass(frozen=True, slots=True)
class _Trainer:
    """The trainer or the algorithm of a group that needs it on the cluster."""

    group: str
    entries: list[str]
    """The user's modules."""
    has_image: bool
    """The group brings its own image or libraries, and so does not depend on the chart's default image."""
    stock_name: str | None = None
    """The name of the group's image, if a stock image has it too. It may still be the user's, with the trainer."""
    command: ScriptCommand | None = None
    """Set for a script, which has no `entries`."""

    @property
    def title(self) -> str:
        """The user's script or modules, for a message."""
        return self.command.script if self.command else ", ".join(self.entries)

    def files_in(self, code: Code) -> list[str]:
        """Return those of its files that the user's code has."""
        if self.command:
            return [self.command.script] if (code.folder / self.command.script).is_file() else []
        return [file for module in self.entries for file in _module_files(code, module)]


@dataclass(frozen=True, slots=True)
class _Recipients:
    """The programs that get a job's archive."""

    trainers: list[_Trainer]
    algorithm: list[str]
    """The modules for the aggregator."""
    chart_image: Image
    has_sites: bool
    is_fallback: bool
    """The archive is only used where the image lacks the trainer."""


def archive_for(
    cluster: Cluster, job: FederatedJob, code: Code, *, is_wanted: bool, include: tuple[str, ...]
) -> Archive | None:
    """Pack the trainers and the algorithm in the code; return ``None`` if nothing is to be sent.

    ``is_wanted`` means that the user has asked for it. Otherwise, a group with a custom image keeps its trainer.

    Raises:
        UsageError: If the code cannot be sent, or the job is certain to fail for want of a module.
    """
    stated = job.spec.code or CodeSpec()
    if stated.config_map and stated.requirements and not (code.folder / split_extras(stated.requirements)[0]).exists():
        return None  # the job has been submitted before, from another folder
    requirements = requirements_of(job, code)
    recipients = _recipients(cluster, job, code, is_wanted=is_wanted)
    if not recipients.trainers and not recipients.algorithm and not stated.requirements:
        return None

    on_chart_image = [trainer for trainer in recipients.trainers if not trainer.has_image]
    try:
        sent, content = _packed(job, code, recipients, include)
    except UsageError as error:
        would_lack_trainer = recipients.chart_image is Image.STOCK and on_chart_image
        if not recipients.is_fallback or would_lack_trainer:
            raise
        warn_unsent(error)
        return None

    sites = federation_group(job.spec)
    is_prepared_for_sites = recipients.has_sites and sites is not None and sites.image is None
    prepared = recipients.trainers if is_prepared_for_sites else on_chart_image
    has_torch = _imports_torch(sent, prepared) or _wants_torch(stated, requirements)
    groups = list(dict.fromkeys(trainer.group for trainer in recipients.trainers))
    fields = _code_fields(job, recipients, groups, has_torch=has_torch)
    return Archive(content, sorted(sent.files), fields)


def _recipients(cluster: Cluster, job: FederatedJob, code: Code, *, is_wanted: bool) -> _Recipients:
    """Choose the programs that get the archive, by the images that they will run."""
    algorithm = _for_aggregator(job, code)
    for_sites = [*_for_sites(job, code).values()] if code.goes_to_sites else []
    in_pods = list(_trainers(job))
    chart_image = Image.CUSTOM if all(trainer.has_image for trainer in in_pods) else default_image(cluster)
    # No image has the classes of notebook cells, and all pods must run the same algorithm.
    is_wanted = is_wanted or bool(code.modules or algorithm or for_sites)
    trainers = [*for_sites, *_for_pods(in_pods, code, job.spec.code or CodeSpec(), chart_image, is_wanted=is_wanted)]
    image_may_have_trainer = chart_image is Image.UNKNOWN or any(trainer.stock_name for trainer in trainers)
    is_fallback = image_may_have_trainer and not is_wanted
    return _Recipients(trainers, algorithm, chart_image, has_sites=bool(for_sites), is_fallback=is_fallback)


def _code_fields(job: FederatedJob, recipients: _Recipients, groups: list[str], *, has_torch: bool) -> Document:
    """Return the fields of ``spec.code``."""
    stated = job.spec.code or CodeSpec()
    if not recipients.has_sites:
        groups = _without_sites(job, groups)
    if stated.groups and not stated.config_map:  # the user's choice, not that of an earlier submission
        groups = list(stated.groups)
    fields: Document = {"groups": groups, "torch": has_torch, "fallback": recipients.is_fallback}
    if stated.requirements:
        fields["requirements"] = stated.requirements
    if stated.include:
        fields["include"] = list(stated.include)
    return fields


def _for_pods(
    trainers: list[_Trainer], code: Code, stated: CodeSpec, chart_image: Image, *, is_wanted: bool
) -> Iterator[_Trainer]:
    """Yield the trainers whose groups get the archive, and report the others."""
    for trainer in trainers:
        image = Image.CUSTOM if trainer.has_image else chart_image
        if not trainer.files_in(code):
            may_be_in_package = stated.requirements and not trainer.command
            if not stated.config_map and not may_be_in_package:
                _report_absent(trainer, code, image)
            if stated.requirements:
                yield trainer
        elif image is Image.CUSTOM and not is_wanted and not trainer.stock_name:
            remedy = f"to send the one in {code.folder}, use {option('--code', 'True')}"
            risk = f"Otherwise the group gets no code, and fails unless its image has {trainer.title}"
            warn(f"warning: group {trainer.group} runs the trainer of its image; {remedy}. {risk}")
        else:
            yield trainer


def _imports_torch(sent: Selection, trainers: list[_Trainer]) -> bool:
    """Return whether trainers that depend on the chart's image need the one with PyTorch."""
    has_torchrun = any(trainer.command and trainer.command.torchrun_processes for trainer in trainers)
    sources = (content for name, content in sent.files.items() if name.endswith(".py"))
    return has_torchrun or (bool(trainers) and names_module(sources, _TORCH_MODULES))


def _wants_torch(stated: CodeSpec, requirements: Iterable[Required]) -> bool:
    """Return whether the manifest asks for the image with PyTorch, or its requirements would install that."""
    modules = {required.name.replace("-", "_") for required in requirements}
    builds_on_torch = any(module in _ON_TORCH or module.startswith("torch") for module in modules)
    return builds_on_torch or (stated.torch and not stated.config_map)


def sendable_to_sites(job: FederatedJob, code: Code) -> list[str]:
    """Return the classes and the script in the user's code that a federation's sites run, as a policy lists them."""
    return list(_for_sites(job, code))


def site_modules(job: FederatedJob) -> dict[str, list[str]]:
    """Return each ``module:Class`` that the sites of a job's federation run, with the modules that it starts from."""
    spec = job.spec
    group = federation_group(job.spec)
    apps = [spec.model.parameters.get(name) for name in ("clientapp", "serverapp")]
    modules = {group.trainer: entry_modules(group.trainer, apps)} if group and group.trainer else {}
    if group and (module := module_of(spec.strategy.name)) and traits(spec).has_site_code:
        modules[spec.strategy.name] = [module]
    return modules


def archive_for_sites(job: FederatedJob, code: Code, include: tuple[str, ...]) -> bytes:
    """Pack the code for the sites of a run on this machine; raise `UsageError` if it cannot be sent."""
    trainers = [*_for_sites(job, code).values()]
    recipients = _Recipients(trainers, algorithm=[], chart_image=Image.CUSTOM, has_sites=True, is_fallback=False)
    _, content = _packed(job, code, recipients, include)
    return content


def _for_sites(job: FederatedJob, code: Code) -> dict[str, _Trainer]:
    """Return the user's code that a federation's sites run. A site has its own libraries, like a custom image."""
    group = federation_group(job.spec)
    if group is None:
        return {}
    trainers = {name: _Trainer(group.name, modules, has_image=True) for name, modules in site_modules(job).items()}
    if command := script_of(group):
        trainers[command.text] = _Trainer(group.name, [], has_image=True, command=command)
    return {name: trainer for name, trainer in trainers.items() if trainer.files_in(code)}


def _without_sites(job: FederatedJob, groups: list[str]) -> list[str]:
    """Return the value of ``spec.code.groups`` that keeps the code from a federation's sites.

    Their group is among ``groups`` if the evaluator runs its trainer, but naming it would send the code to the sites
    too. The default, an empty list, reaches the evaluator and all groups of pods, so all of those must be meant.
    """
    if (sites := federation_group(job.spec)) is None or sites.name not in groups:
        return groups
    if any(runs_own_code(job.spec, group) and group.name not in groups for group in job.spec.client_groups):
        remedy = f"send it to all with {option('--code', 'True')}, or name an image in spec.evaluation.template"
        raise UsageError(f"the evaluator needs code that neither the sites nor all groups of pods get; {remedy}")
    return []


def warn_unsent(error: FedjobError) -> None:
    """Report code that cannot be sent. The image may have the trainer, so the job is not refused."""
    warn(f"warning: no code is sent, so the job fails unless the group's or the chart's image has the trainer: {error}")


def _for_aggregator(job: FederatedJob, code: Code) -> list[str]:
    """Return the algorithm's module if it is in the code."""
    module = module_of(job.spec.strategy.name)
    return [module] if module and _module_files(code, module) else []


def _module_files(code: Code, module: str) -> list[str]:
    """Return the files of the user's that importing a module runs first. A package wins over a module."""
    return module_files(lambda name: name in code.modules or (code.folder / name).is_file(), module)


def _trainers(job: FederatedJob) -> Iterator[_Trainer]:
    """Yield the user's classes that pods run, for each group."""
    spec = job.spec
    apps = [spec.model.parameters.get(name) for name in ("clientapp", "serverapp")]
    for index, group in enumerate(spec.client_groups):
        # The evaluator and the model servers run the first group's trainer, even if its clients are external.
        is_evaluated = index == 0 and (needs_evaluator(job) or spec.serve.replicas > 0)
        if group.trainer and (group.external is None or is_evaluated):
            has_code = brings_code(spec.evaluation.template if group.external else group.template)
            has_image = bool(group.image) or has_code
            name = None if has_code else stock_name(group.image)
            entries = entry_modules(group.trainer, apps)
            yield _Trainer(group.name, entries, has_image, name, script_of(group))
        if (module := module_of(spec.strategy.name)) and traits(spec).has_site_code and group.external is None:
            has_image = bool(group.image) or brings_code(group.template)
            yield _Trainer(group.name, entries=[module], has_image=has_image)


def _report_absent(trainer: _Trainer, code: Code, image: Image) -> None:
    modules = [f"{name}.py" for name in trainer.entries if name.partition(".")[0] not in OUR_PACKAGES]
    absent = [trainer.title] if trainer.command else modules
    if not absent or image is Image.CUSTOM:
        return
    problem = f"group {trainer.group} names no image, and {trainer.title} is not in {code.folder}"
    remedy = _image_recipe(absent)
    if image is Image.STOCK:
        raise UsageError(f"{problem}; put it there, or into an image", remedy=remedy)
    warn(f"warning: {problem}; the job fails unless the chart's image has it. {remedy}")


def _image_recipe(copies: Iterable[str]) -> str:
    advice = "Build an image from this Dockerfile, push it, and name it as `image` of the client groups:"
    return "\n    ".join([advice, *dockerfile(copies=copies, has_torch=True)])


def _packed(
    job: FederatedJob, code: Code, recipients: _Recipients, include: tuple[str, ...]
) -> tuple[Selection, bytes]:
    """Select and pack the files, and say which they are; raise `UsageError` if they exceed a limit."""
    spec = job.spec
    entries = [file for trainer in recipients.trainers for file in trainer.files_in(code)]
    entries += [file for module in recipients.algorithm for file in _module_files(code, module)]
    stated = spec.code or CodeSpec()
    try:
        requirements = requirement_files(code.folder, stated.requirements)
    except CodeError as error:
        raise UsageError(f"spec.code.requirements: {error}") from None
    commands = [trainer.command for trainer in recipients.trainers if trainer.command]
    wanted = SiteFiles(
        include=(*include, *(stated.include or ())),
        scripts=tuple(command.script for command in commands),
        modules=(*(module for trainer in recipients.trainers for module in trainer.entries), *recipients.algorithm),
        args=tuple(argument for command in commands for argument in command.args),
    )
    names = names_in([dump(spec.model), dump(spec.training), dict(spec.strategy.parameters)])
    with file_errors(code.folder):
        folder = Folder(code, wanted)
        _check_size(code, Counter(folder.included))
        selection = folder.selection(requirements)
        for name in entries:
            names |= names_in_source(code.folder / name, selection.files[name])
        selection = folder.with_rest(selection, names)
    content = packed(selection.files)
    _check_size(code, Counter({name: len(file) for name, file in selection.files.items()}), compressed=len(content))
    _describe(recipients, selection, code, len(content))
    report_unsent(selection, names, commands, code.folder, inputs=spec.inputs or (), for_sites=recipients.has_sites)
    return selection, content


def _check_size(code: Code, sizes: Counter[str], compressed: int = 0) -> None:
    tops = Counter(name.partition("/")[0] for name in sizes)
    largest = f"the largest files are {_most(sizes)}"
    if len(sizes) > MAX_FILES:
        excess = f"more than {MAX_FILES} files, which is the limit; most are in {_most(tops)}"
    elif len("\n".join(sizes).encode()) > MAX_LIST_BYTES:
        excess = f"paths of more than {MAX_LIST_BYTES:,} bytes, which is the limit; most are in {_most(tops)}"
    elif sizes.total() > MAX_UNPACKED_BYTES:
        excess = f"{sizes.total():,} bytes, but the limit is {MAX_UNPACKED_BYTES:,}; {largest}"
    elif compressed > MAX_ARCHIVE_BYTES:
        excess = f"{compressed:,} bytes when compressed, but the limit is {MAX_ARCHIVE_BYTES:,}; {largest}"
    else:
        return
    remedy = "Include less. Or push the code, and name its commit in spec.code.git, which takes more."
    raise UsageError(f"the code in {code.folder} has {excess}", remedy=remedy)


def _most(counts: Counter[str]) -> str:
    return ", ".join(f"{name} ({count:,})" for name, count in counts.most_common(3))


def _describe(recipients: _Recipients, selection: Selection, code: Code, size: int) -> None:
    """Tell the user what is sent, and what is left out."""
    inform(f"packed from {code.folder} ({size:,} bytes): {', '.join(sorted(selection.files))}")
    if recipients.has_sites:
        inform("these files go to the sites, and run there once a person has approved them")
    for why in Why:
        if names := sorted(name for name, reason in selection.left_out.items() if reason is why):
            remedy = f"; if the job needs any, use {option('--include')}" if why is Why.NOT_IMPORTED else ""
            inform(f"left out ({why}): {shortened(names, SHOWN, ', ')}{remedy}")
    if recipients.is_fallback:
        whose = "group's" if any(trainer.stock_name for trainer in recipients.trainers) else "chart's"
        inform(f"a trainer of that name in the {whose} image would run instead; {option('--code', 'True')} prevents it")
