"""List the images in a folder that has a subfolder for each class, for the data set ``images``.

The layout is ``cat/1.png``, or with a given split ``train/cat/1.png`` and ``test/cat/2.png``. Layouts that would give
wrong classes, or train on test images, are refused.

A *top* is a folder directly below the root. Its *word* is its name in lower case, or ``train`` for ``seg_train``, and
may state a side. A *doubled* top holds only a folder of its own name, as an unpacked archive does. ``depth`` is 1 if
the classes are within the folders of a split, and otherwise 0. A `ColumnError` has a message for the site, and one
without paths for the job.
"""

import logging
import os
import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from fedjob_client.data.picture_files import SUFFIXES
from fedjob_client.errors import ColumnError, DataError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._tables.media.label_warnings import CONFIRM_CLASSES, Fault
from fedjob_workloads._tables.reading.limits import check_limit
from fedjob_workloads._tables.reading.split_column import Side, is_split_column, side_of

MAX_FILES: Final = 5_000_000
_MAX_DEPTH: Final = 50
_SYSTEM_FILES: Final = frozenset(
    {"__macosx", "__pycache__", "@eadir", "$recycle.bin", "system volume information", "lost+found"}
    | {"thumbs.db", "desktop.ini", "icon\r"}
)
_OTHER_SUFFIXES: Final = frozenset(
    {".txt", ".csv", ".tsv", ".json", ".jsonl", ".xml", ".xmp", ".aae", ".md", ".yaml", ".yml", ".xlsx", ".xls"}
    | {".parquet", ".html", ".log", ".py", ".ipynb", ".db", ".ini", ".cache"}
)
"""Files that are clearly not pictures. All others are tried, so that a format we lack is counted."""
_PREFERRED: Final = ("train", "training", "val", "valid", "validation", "dev", "eval", "test", "testing")
"""The order of choice among folders. Validation precedes test, since a job evaluates again and again."""
_UNLABELLED: Final = frozenset({"pred", "predict", "prediction", "unlabeled", "unlabelled"})
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
"""A word of a name such as ``seg_train``, ``SegTrain`` or ``SEG-TRAIN``."""
_INPUTS: Final = frozenset({"image", "img", "input", "picture", "photo", "scan", "frame", "slice", "raw", "original"})
_ANNOTATIONS: Final = frozenset(
    {"mask", "label", "annotation", "ann", "annot", "seg", "segmentation", "gt", "truth"}
    | {"groundtruth", "target", "trimap", "manual", "contour"}
)
"""Like `_INPUTS`: the last word of a folder's name, without a final s."""
_NEGATION: Final = re.compile(r"(no|non|not|without|un)[-_ ]?mask|(no|non|not|without)[-_ ]|unlabel", re.IGNORECASE)

_log = logging.getLogger(__name__)


class ImageFile(NamedTuple):
    """A file in a folder."""

    path: str
    """The path from the root, with slashes."""
    label: str
    """Empty for a file that is in no folder of a class."""
    is_held_out: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFolder:
    """The files in an order that depends on neither the file system nor Unicode forms."""

    files: list[ImageFile]
    is_split: bool
    notes: list[str]
    warnings: list[str]
    class_doubts: list[str]
    """Doubts about the classes, which refuse the job unless ``data.parameters.classes`` lists them."""


def composed(name: str) -> str:
    """Return a name in the Unicode form of most systems; macOS writes another."""
    return unicodedata.normalize("NFC", name)


def list_folder(root: Path, *, only_held_out: bool, classes: frozenset[str]) -> ImageFolder:
    """List a folder.

    Args:
        root: The folder.
        only_held_out: Leave out ``train`` if there is a folder with held-out pictures beside it.
        classes: Keys of the classes that the parameters name.

    Raises:
        DataError: It has no folders of classes, or two of them mean the same.
    """
    paths = list(islice(_walk(str(root), prefix="", above={os.path.realpath(root)}, depth=0), MAX_FILES + 1))
    check_limit(len(paths), MAX_FILES, "files or more", "divide the folder")
    kept = [path for path in paths if _suffix(path) not in _OTHER_SUFFIXES]
    notes = []
    if len(kept) < len(paths):
        notes.append("files such as .txt and .json are not taken for images")
    path_parts = [path.split("/") for path in sorted(kept, key=composed)]
    tops = {parts[0] for parts in path_parts if len(parts) > 1}
    candidates = [top for top in sorted(tops) if value_key(top) not in classes]  # for the folders of a split
    words = {top: top.lower() for top in tops} | _split_words(root, candidates)
    with_other_content = {parts[0] for parts in path_parts if len(parts) < 3 or parts[1] != parts[0]}
    doubled = {top for top in candidates if side_of(words[top])} - with_other_content
    undoubled = [parts[1:] if parts[0] in doubled else parts for parts in path_parts]
    held_out_by_top = _split_tops(undoubled, words, notes, only_held_out=only_held_out)
    depth = 0
    if held_out_by_top:
        path_parts = [parts for parts in undoubled if parts[0] in held_out_by_top]
        depth = 1
    files = []
    for parts in path_parts:
        is_in_class = len(parts) > depth + 1
        if is_in_class or _suffix(parts[-1]) in SUFFIXES:
            label = composed(parts[depth]) if is_in_class else ""
            files.append(ImageFile("/".join(parts), label, is_held_out=held_out_by_top.get(parts[0], False)))
    _check_classes(root, files, depth, classes)
    subfolders = _subfolders(files, depth)
    if held_out_by_top:
        files = [_with_doubled_folder(file, doubled) for file in files]
        notes += [f"the folder {top} is not used" for top in candidates if words[top] in _UNLABELLED]
    notes += _left_out(root, kept, files)
    if subfolders:
        notes.append("folders within a class are merged; if they are patients, set data.parameters.groupPattern")
    return ImageFolder(
        files=files,
        is_split=set(held_out_by_top.values()) == {False, True},
        notes=notes,
        warnings=[*map(Fault, _ignored_split(subfolders))],
        class_doubts=[*_classes_below(root, subfolders), *_annotations(files)],
    )


def _suffix(path: str) -> str:
    _, suffix = os.path.splitext(path)  # noqa: PTH122 - a `Path` for each file is slow
    return suffix.lower()


def _split_words(root: Path, tops: list[str]) -> dict[str, str]:
    """Return the word of each folder such as ``seg_train``; raise `ColumnError` if there are several such splits."""
    if any(side_of(top) is Side.TRAINING for top in tops):
        return {}
    families = _split_families(tops)
    if len(families) > 1:
        problem = "has several pairs of folders such as a_train and a_test; make one folder train and one folder "
        problem += f"test, with a folder for each class in them; {CONFIRM_CLASSES}"
        raise ColumnError(f"{root}: {problem}", f"its folder {problem}")
    return families[0] if families else {}


def _split_families(folders: Iterable[str]) -> list[dict[str, str]]:
    """Return the sets of folders that differ only in a word for each side of a split, with the word of each folder.

    Published sets of images often have folders such as ``seg_train`` and ``seg_test``, which are no classes.
    """
    by_stem: defaultdict[tuple[str, str], dict[str, str]] = defaultdict(dict)
    for folder in folders:
        for match in _WORD.finditer(folder):
            word = match[0].lower()
            if side_of(word) or word in _UNLABELLED:
                stem = (folder[: match.start()].lower(), folder[match.end() :].lower())
                by_stem[stem][folder] = word
    return [words for words in by_stem.values() if is_split_column("", set(words.values()) - _UNLABELLED)]


def _with_doubled_folder(file: ImageFile, doubled: set[str]) -> ImageFile:
    top = file.path.partition("/")[0]
    return file._replace(path=f"{top}/{file.path}") if top in doubled else file


def _left_out(root: Path, paths: list[str], files: list[ImageFile]) -> Iterator[str]:
    """Yield a note if some paths are not among the files. Only the log has names, which may be those of patients."""
    unused = set(paths) - {file.path for file in files}
    if unused:
        names = sorted({"/".join(path.split("/")[:2]) for path in unused})
        _log.info("%s: %d files are left out: %s", root, len(unused), shortened([*map(repr, names)], 100))
        yield "further folders or files are left out; the site's log names them"


def _subfolders(files: list[ImageFile], depth: int) -> list[set[str]]:
    """Return the names of the folders within each class that has any."""
    by_class: dict[str, set[str]] = {}
    for file in files:
        if names := file.path.lower().split("/")[depth + 1 : -1]:
            by_class.setdefault(file.label, set()).update(names)
    return list(by_class.values())


def _ignored_split(subfolders: list[set[str]]) -> Iterator[str]:
    sides = {side_of(name) for names in subfolders for name in names} - {None}
    if Side.TRAINING in sides and len(sides) > 1:
        problem = "folders such as train and test are within the classes, so the job may train on test images"
        yield f"{problem}; put the classes into these folders instead"


def _classes_below(root: Path, subfolders: list[set[str]]) -> Iterator[str]:
    """Yield a doubt if the classes have the same folders, as sites or folds with the real classes do."""
    occurrences = Counter(name for names in subfolders for name in names if side_of(name) is None)
    shared = sorted(name for name, count in occurrences.items() if count > max(1, len(subfolders) / 2))
    if len(shared) > 1:
        _log.info("%s: several classes have the folders %s", root, shortened([*map(repr, shared)], 20))
        problem = "the folders that are taken for classes have subfolders with the same names, which may be the classes"
        yield f"{problem}; move those up, or call the upper folders train and test; {CONFIRM_CLASSES}"


def _annotations(files: list[ImageFile]) -> Iterator[str]:
    """Yield a doubt if one class seems to annotate the pictures of another, as ``masks/1.png`` does ``images/1.png``.

    Equal names of files are no sign, since ``cats/1.png`` and ``dogs/1.png`` have them too. A folder's name alone is
    none either, since ``mask`` and ``no_mask`` may show faces.
    """
    words = {label: _last_word(label) for label in {file.label for file in files if file.label}}
    annotating = {label for label, word in words.items() if word in _ANNOTATIONS}
    plain = words.keys() - annotating
    if not annotating or not plain:
        return
    names: dict[bool, set[str]] = {False: set(), True: set()}
    for file in files:
        stem, _ = os.path.splitext(file.path.rpartition("/")[2].lower())  # noqa: PTH122 - a `Path` is slow
        names[file.label in annotating].add("-".join(re.findall(r"\d+", stem)) or stem)  # 7.jpg fits 7_mask.png
    have_pairs = 2 * len(names[True] & names[False]) > len(names[True])
    is_named_input = any(words[label] in _INPUTS for label in plain)
    is_negated = any(_NEGATION.match(label) for label in words)
    if not is_negated and (is_named_input or (have_pairs and len(plain) == 1)):
        problem = "the folders look like images and their masks or labels, but each is taken for a class"
        yield f"{problem}; segmentation needs a script of your own; {CONFIRM_CLASSES}"


def _last_word(name: str) -> str:
    """Return ``mask`` for ``train_masks``, and ``label`` for ``labelsTr``."""
    words = _WORD.findall(name)
    telling = [word.lower() for word in words if not side_of(word) and word not in ("Tr", "Ts", "Class", "Object")]
    return telling[-1].removesuffix("s") if telling else ""


def _walk(folder: str, prefix: str, above: set[str], depth: int) -> Iterator[str]:
    """Yield the visible files. Links are followed, but not to a folder that contains them."""
    check_limit(depth, _MAX_DEPTH, "levels of folders", "move the images up")
    try:
        with os.scandir(folder) as listed:
            entries = [entry for entry in listed if entry.name[0] != "." and entry.name.lower() not in _SYSTEM_FILES]
    except OSError as error:
        _log.warning("%s: %s", folder, error.strerror)
        raise DataError(f"has a folder that cannot be read: {error.strerror}; the site's log names it") from None
    for entry in entries:
        is_folder = os.path.isdir(entry) if entry.is_symlink() else entry.is_dir()  # noqa: PTH112 - it never raises
        if not is_folder:
            yield prefix + entry.name
            continue
        real = os.path.realpath(entry)
        if not any(Path(parent).is_relative_to(real) for parent in above):
            yield from _walk(entry.path, f"{prefix}{entry.name}/", {*above, real}, depth + 1)


def _split_tops(
    path_parts: list[list[str]], words: Mapping[str, str], notes: list[str], *, only_held_out: bool
) -> dict[str, bool]:
    """Return the folders such as ``train`` that are used, and whether each is held out; none if the tops are classes.

    Beside ``bus`` and ``car``, ``train`` is a class. It states a split only alone, or beside a folder such as ``test``.
    """
    tops = {parts[0] for parts in path_parts if len(parts) > 1}
    with_classes = {words[parts[0]]: parts[0] for parts in path_parts if len(parts) > 2}
    train = _preferred(with_classes, [Side.TRAINING])
    held_out = _preferred(with_classes, [Side.VALIDATION, Side.TEST])
    held_out_tops = {top for top in tops if side_of(words[top]) in (Side.VALIDATION, Side.TEST)}
    is_train_a_class = len(tops) != 1 and not held_out_tops
    if train is None or is_train_a_class:
        if held_out is not None and held_out_tops == tops:  # there is nothing else, so it is the whole data set
            return {held_out: False}
        return {}
    if held_out is None:
        return {train: False}
    notes.append(f"the images in the folder {held_out.lower()} are held out (data.parameters.testPath)")
    return {held_out: False} if only_held_out else {train: False, held_out: True}


def _preferred(by_word: Mapping[str, str], sides: list[Side]) -> str | None:
    """Return the folder that stands for one of some sides; a plain name goes before one such as ``test_set``."""
    plain = [by_word[word] for word in _PREFERRED if word in by_word and side_of(word) in sides]
    others = [name for side in sides for word, name in by_word.items() if side_of(word) is side]
    return next(iter(plain + others), None)


def _check_classes(root: Path, files: list[ImageFile], depth: int, classes: frozenset[str]) -> None:
    """Raise `ColumnError` if the folders that are taken for classes are missing, ambiguous or probably no classes."""
    nested_length = depth + 3  # the parts of class/subfolder/file
    labelled = [(file.path.split("/")[:nested_length], file.label) for file in files if file.label]
    if not labelled:
        problem = "has no folders with images; give each class a folder, or name a table of files and labels"
        raise ColumnError(f"{root}: {problem}", f"its folder {problem}")
    names: dict[tuple[str, ...], str] = {}
    for parent, name in dict.fromkeys((tuple(parts[:depth]), label) for parts, label in labelled):
        other = names.setdefault((*parent, value_key(name)), name)
        if other != name:
            _log.warning("%s: the folders %r and %r would be one class", root, other, name)
            problem = "has two folders whose names mean the same class, such as Cat and cat, or 1 and 01; "
            problem += "join them, or rename one; the site's log names them"
            raise ColumnError(f"{root}: {problem}", f"its folder {problem}")
    keys = {value_key(label) for label in {label for _, label in labelled}}
    is_split = is_split_column("", keys)
    if not is_split and depth == 0:  # also look for names such as seg_train and seg_test
        is_split = bool(_split_families(key for key in keys if not side_of(key)))
    if is_split and not keys <= classes:
        problem = "has folders such as train and test without classes in them; give each class a folder there, or "
        problem += f"name a table of files and labels; {CONFIRM_CLASSES}"
        raise ColumnError(f"{root}: {problem}", f"its folder {problem}")
    has_one_unlisted_class = len(keys) == 1 and not keys & classes
    if has_one_unlisted_class and all(len(parts) == nested_length for parts, _ in labelled):
        problem = "has only one folder, with further folders in it; if those are the classes, name that folder in "
        problem += "data.path; if it is a class, list all classes in data.parameters.classes"
        raise ColumnError(f"{root}: {problem}", f"its folder {problem}")
