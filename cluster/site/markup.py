"""Writes Markdown for the generated references. Their pages are in docs/reference."""

import html
import re

from cluster.packaging.documents import ROOT

# The parts of help texts and comments that are shown as code, in this order: text in backticks,
# quoted commands, JSON, options, paths in the repository, tables of TOML, names with underscores.
CODE = re.compile(
    r"`([^`]+)`"
    r"|'((?:sfmedir|openssl)[^']*)'"
    r"|(\{\"[^}]*\}"
    r"|(?<![\w-])--?[a-z][\w-]*"
    r"|(?:docs|cluster)/[\w/.-]*\w(?:#[\w-]+)?"
    r"|\[\[?[a-z]+\]\]?"
    r"|(?<![\w$])[a-z][a-z0-9]*(?:_[a-z0-9]+)+\b)")


def inline(text):
    """Returns plain text as one line of Markdown. Paths of documents become links."""
    text = " ".join(text.split())
    result, end = "", 0
    for match in CODE.finditer(text):
        code = match[match.lastindex]
        path = code.partition("#")[0]
        is_page = path.endswith(".md") and (ROOT / path).is_file()
        result += _escaped(text[end:match.start()])
        result += f"[{path}](../../{code})" if is_page else f"`{code}`"
        end = match.end()
    return result + _escaped(text[end:])


def _escaped(text):
    return re.sub(r"[\\*\[\]|]", r"\\\g<0>", html.escape(text, quote=False))


def paragraphs(text):
    return [inline(paragraph) for paragraph in text.split("\n\n") if paragraph.strip()]


def code_block(text, language):
    return f"````{language}\n{text.rstrip()}\n````"


def table(header, rows):
    """Returns a table whose first column has names, or nothing if there are no rows."""
    if not rows:
        return ""
    # site.css finds these tables by the class.
    header = [f'<span class="names">{header[0]}</span>', *header[1:]]
    return "\n".join(f"| {' | '.join(row)} |" for row in [header, ["---"] * len(header), *rows])


def folded(title, text):
    """Returns a box that shows the text after a click."""
    return f'??? abstract "{title}"\n\n' + re.sub(r"(?m)^(?=.)", "    ", text)
