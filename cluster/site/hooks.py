"""Gives MkDocs the repository's pages, and fills in the generated references.

The site has all pages of docs, the pages of the navigation, and each file that their links reach.
MkDocs knows a file by its path from the repository's root, so it checks links as they are written.
"""

import collections
import posixpath
import re

from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, InclusionLevel

from cluster.packaging.documents import ROOT
from cluster.site import commands, http_api, python_api, settings
from cluster.site.markup import code_block

# A line <!-- generated: NAME --> of a page becomes the result of this function.
GENERATORS = {
    "sfmedir": lambda: commands.reference("sfmedir"),
    "sfmedir-learn": lambda: commands.reference("sfmedir-learn"),
    "daemons": commands.daemon_reference,
    "settings": settings.reference,
    "http-api": http_api.reference,
    "python": python_api.reference,
}
MARKER = re.compile(r"^<!-- generated: (\S+) -->$", re.MULTILINE)
# The target of a relative link, without its anchor.
LINK = re.compile(r"\]\(([^\s)#:]+)[)#]")
# Browsers show or save these files themselves. All others become pages.
COPIED = (".ipynb", ".jpg", ".png", ".safetensors", ".svg")
FRONT_PAGE = "docs/index.md"

# How often each anchor has occurred on the page that is being rendered.
anchor_counts = collections.Counter()


class MarkdownFile(File):
    """A page, whatever the extension of its source is."""

    def is_documentation_page(self):
        return True

    def is_static_page(self):
        return False

    def is_css(self):
        return False

    def is_javascript(self):
        return False


def on_config(config):
    config.mdx_configs["toc"]["slugify"] = github_anchor
    config.nav = _expanded(config.nav, set(_paths_in(config.nav)))


def on_files(files, config):
    required = {str(path.relative_to(ROOT)) for path in ROOT.glob("docs/**/*.md")}
    required.update(_paths_in(config.nav))
    pending = sorted(required)
    while pending:
        path = pending.pop()
        # MkDocs reports a missing file at the link or the entry that names it.
        if files.get_file_from_path(path) or path.startswith(".") or not (ROOT / path).exists():
            continue
        file = _site_file(path, config)
        file.inclusion = InclusionLevel.INCLUDED if path in required else InclusionLevel.NOT_IN_NAV
        files.append(file)
        if path.endswith(".md") or (ROOT / path).is_dir():
            pending += [posixpath.normpath(posixpath.join(posixpath.dirname(path), link))
                        for link in LINK.findall(file.content_string)]


def on_page_markdown(markdown, page, **_):
    anchor_counts.clear()
    if page.file.src_uri == FRONT_PAGE:
        page.meta["hide"] = ["toc"]
    if not page.file.src_uri.endswith(".md"):
        page.meta["search"] = {"exclude": True}


def on_page_content(html, page, **_):
    if page.file.src_uri != FRONT_PAGE:
        return html
    # The theme shows the list of readers as cards.
    return re.sub(r"(?s)<ul>.*?</ul>", r'<div class="grid cards">\g<0></div>', html, count=1)


def github_anchor(heading, separator):
    """Returns GitHub's anchor for a heading. Repeated ones end with -1, -2 and so on."""
    anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)
    earlier = anchor_counts[anchor]
    anchor_counts[anchor] += 1
    return f"{anchor}-{earlier}" if earlier else anchor


def _paths_in(entry):
    if isinstance(entry, str):
        return [entry]
    children = entry.values() if isinstance(entry, dict) else entry
    return [path for child in children for path in _paths_in(child)]


def _expanded(entries, named):
    """Replaces each pattern of the navigation by the matching pages that are not in `named`."""
    result = []
    for entry in entries:
        if isinstance(entry, dict):
            [(title, below)] = entry.items()
            result.append({title: below if isinstance(below, str) else _expanded(below, named)})
        elif "*" in entry:
            paths = {str(path.relative_to(ROOT)) for path in ROOT.glob(entry)}
            result += sorted(paths - named, key=_sorting_title)
        else:
            result.append(entry)
    return result


def _sorting_title(path):
    title = (ROOT / path).read_text().partition("\n")[0].lower()
    return re.sub(r"^# (the |an? )?", "", title)


def _site_file(path, config):
    # The pages of docs are at the top of the site.
    place = path.removeprefix("docs/") if path.startswith("docs/") else f"repository/{path}"
    if path.endswith(COPIED):
        return File(path, str(ROOT), config.site_dir, False, dest_uri=place)
    file = MarkdownFile(
        path, None, config.site_dir, False, dest_uri=place.removesuffix(".md") + ".html")
    file.content_string = _markdown(path)
    return file


def _markdown(path):
    source = ROOT / path
    if source.is_dir():
        return _listing(path)
    if source.suffix == ".md":
        return MARKER.sub(_generated, source.read_text())
    return f"# `{path}`\n\n{code_block(source.read_text(), source.suffix[1:] or 'text')}\n"


def _listing(folder):
    """Returns a page for a link to a folder. It has links to the folder's Markdown files."""
    lines = [f"# `{folder}`", ""]
    for entry in sorted((ROOT / folder).glob("[!._]*")):
        name = f"`{entry.name}`"
        is_page = entry.suffix == ".md"
        lines.append(f"- [{name}]({entry.parent.name}/{entry.name})" if is_page else f"- {name}")
    return "\n".join(lines)


def _generated(marker):
    if marker[1] not in GENERATORS:
        raise PluginError(f"cluster/site/hooks.py has no generator for {marker[0]}")
    return "\n\n".join(GENERATORS[marker[1]]())
