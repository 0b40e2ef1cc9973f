"""Move the parts of an xlsx workbook to the places at which Excel saves them.

The format lets a program name its parts, the files in the archive, freely, and connect them by *links*, which it calls
relationships. The package links to the workbook, and that to its sheets. calamine expects Excel's names.

The workbook reader calls this, in memory, for an archive without ``xl/workbook.xml``, before it hands it to the library
calamine.
"""

import io
import posixpath
import zipfile
from collections.abc import Iterator
from typing import Final
from urllib.parse import unquote
from xml.sax.saxutils import quoteattr

from fedjob_workloads._tables.reading.xlsx import WORKBOOK, WORKBOOK_LINKS, element_attributes

_PACKAGE_LINKS: Final = "_rels/.rels"
_NAMESPACE: Final = "http://schemas.openxmlformats.org/package/2006/relationships"


def in_excel_layout(archive: zipfile.ZipFile) -> bytes | None:
    """Return the workbook with its parts moved; ``None`` if the archive has no workbook."""
    # Each part's name in the archive, by the spelling that `_target` returns.
    parts = {name.replace("\\", "/").lstrip("/").lower(): name for name in archive.namelist()}
    if _PACKAGE_LINKS not in parts:
        return None
    main_link = next(_links(archive.read(parts[_PACKAGE_LINKS]), "officeDocument"), None)
    if main_link is None:
        return None
    workbook = _target(main_link, folder="")
    folder, name = posixpath.split(workbook)
    links_part = parts.get(posixpath.join(folder, "_rels", f"{name}.rels"))
    if links_part is None or not name.endswith(".xml"):  # xlsb has binary parts
        return None
    links_xml = archive.read(links_part)
    if not any(_links(links_xml, "worksheet")):  # another kind of document
        return None

    new_names = {workbook: WORKBOOK}
    moved_links = []
    for number, link in enumerate(_links(links_xml, "worksheet", "chartsheet", "styles", "sharedStrings")):
        kind = posixpath.basename(link["Type"])
        usual_name = f"xl/{kind}s/sheet{number}.xml" if kind.endswith("sheet") else f"xl/{kind}.xml"
        new_name = new_names.setdefault(_target(link, folder), usual_name)
        moved_links.append(link | {"Target": new_name.removeprefix("xl/")})

    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as packed:
        packed.writestr(_PACKAGE_LINKS, _relationships([main_link | {"Target": WORKBOOK}]))
        packed.writestr(WORKBOOK_LINKS, _relationships(moved_links))
        for old_name, new_name in new_names.items():
            packed.writestr(new_name, archive.read(parts[old_name]))
    return file.getvalue()


def _links(xml: bytes, *kinds: str) -> Iterator[dict[str, str]]:
    """Return the attributes of the links of some kinds. A link's type is a URL that ends with its kind."""
    return (link for link in element_attributes(xml) if posixpath.basename(link.get("Type", "")) in kinds)


def _target(link: dict[str, str], folder: str) -> str:
    """Return the path of the part to which a link in a folder leads, in lower case."""
    path = posixpath.join("/", folder, unquote(link["Target"]).replace("\\", "/"))
    return posixpath.normpath(path).lstrip("/").lower()


def _relationships(links: list[dict[str, str]]) -> str:
    """Return the XML of a part that lists these links."""
    elements = []
    for link in links:
        attributes = " ".join(f"{name}={quoteattr(link[name])}" for name in ("Id", "Type", "Target"))
        elements.append(f"<Relationship {attributes}/>")
    return f'<Relationships xmlns="{_NAMESPACE}">{"".join(elements)}</Relationships>'
