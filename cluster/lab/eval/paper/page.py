"""The page: sections with tables and curves, written as HTML and as Markdown."""

import base64
import dataclasses
import html
import itertools
import pathlib
import re

import markdown
import matplotlib
from markdown.extensions.toc import slugify
from matplotlib.figure import Figure

TITLE = "The paper's comparisons, measured again"
INTRODUCTION = """\
This page sets the tables and theorems of the SFMedIR paper beside measurements of this system.
Columns named "paper" quote the paper, which used other machines and other splits of the pictures.
The last column of a row leads to the date, the command and the machine of its figures.
`make paper DATA=DIR` writes the page, and computes each verdict from the figures. It reads Tables 5
to 10 from committed trainings unless `TRAIN` is set, and measures the rest.

The *random split* divides pictures into training and test as the paper does. The stricter *group
split* keeps related pictures on one side. The *released* networks are the fully trained ones in
`cluster/lab/models/`. The *search by code* is the paper's search, which compares hash codes."""
VERDICT = re.compile("^(Holds in part|Holds|Does not hold)")
# The palette of Okabe and Ito. Lines also differ in their dashes, for print.
COLOURS = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#d55e00", "#000000", "#56b4e9")
DASHES = ("-", "--", "-.", ":")


@dataclasses.dataclass
class Row:
    cells: list
    # The result of `running.source`, or a list if the figures are from several runs.
    source: dict | list


@dataclasses.dataclass
class Table:
    """Columns whose header starts with "paper" are shaded."""

    caption: str
    header: list
    rows: list


@dataclasses.dataclass
class Panel:
    title: str
    x_label: str
    y_label: str
    # For each label: the x values and the y values.
    lines: dict
    log_y: bool = False


@dataclasses.dataclass
class Curves:
    """Panels that are drawn into NAME.svg."""

    name: str
    caption: str
    panels: list


@dataclasses.dataclass
class Picture:
    """A PNG in the page's folder. It may show patients, so the Markdown page leaves it out."""

    file: str
    caption: str


@dataclasses.dataclass
class Section:
    """A block is Markdown, a Table, Curves or a Picture."""

    title: str
    claim: str
    verdict: str
    blocks: list


def grade(checks):
    """Returns the first words of a verdict."""
    return "Holds" if all(checks) else "Holds in part" if any(checks) else "Does not hold"


def write(sections, folder, missing):
    """Writes index.html, which needs no other file, and README.md with its SVG files.

    `missing` has a sentence for each title without a section."""
    for block in _blocks(sections, Curves):
        _draw(block, folder / f"{block.name}.svg")
    (folder / "README.md").write_text(_MarkdownPage(sections, folder).text(missing))
    body = markdown.markdown(_HTMLPage(sections, folder).text(missing), extensions=["toc"])
    body = re.sub(r"(?<=\d) %", "&nbsp;%", body)
    style = pathlib.Path(__file__).with_suffix(".css").read_text()
    (folder / "index.html").write_text(
        '<!doctype html>\n<html lang="en">\n<meta charset="utf-8">\n'
        '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        f"<title>{TITLE}</title>\n<style>\n{style}</style>\n<main>\n{body}\n</main>\n</html>\n"
    )


class _MarkdownPage:
    def __init__(self, sections, folder):
        self.sections, self.folder = sections, folder
        self.sources = []

    def text(self, missing):
        summary = [
            [f"[{part.title}](#{slugify(part.title, '-')})", self.verdict(part.verdict)]
            for part in self.sections
        ]
        summary += missing.items()
        parts = [f"# {TITLE}", INTRODUCTION]
        parts.append(self.table(["claim", "does it hold on this work?"], summary))
        for section in self.sections:
            parts += [f"## {section.title}", f"**The paper:** {section.claim}"]
            parts += [self.verdict(section.verdict), *map(self.block, section.blocks)]
        rows = [
            [self.run_target(number), source["date"], f"`{source['command']}`", source["machine"]]
            for number, source in enumerate(self.sources, 1)
        ]
        parts += ["## Runs", self.table(["run", "date", "command", "machine"], rows)]
        return "\n\n".join(filter(None, parts)) + "\n"

    def block(self, block):
        match block:
            case Table():
                rows = [[*row.cells, self.run(row.source)] for row in block.rows]
                return f"{block.caption}\n\n{self.table([*block.header, 'run'], rows)}"
            case Curves():
                return self.figure(f"{block.name}.svg", "svg+xml", block.caption)
            case Picture():
                return self.figure(block.file, "png", block.caption)
        return block

    def run(self, source):
        if isinstance(source, list):
            return ",&nbsp;".join(map(self.run, source))
        if source not in self.sources:
            self.sources.append(source)
        return self.run_link(self.sources.index(source) + 1, source)

    def run_link(self, number, source):
        return f"[{number}](#runs)"

    def run_target(self, number):
        return str(number)

    def verdict(self, sentence):
        return VERDICT.sub(r"**\1**", sentence)

    def figure(self, file, kind, caption):
        return None if kind == "png" else f"![curves]({file})\n\n{caption}"

    def table(self, header, rows):
        rule = ["---:" if is_number else "---" for is_number in _number_columns(header, rows)]
        lines = ([cell.replace("|", r"\|") for cell in row] for row in [header, rule, *rows])
        return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


class _HTMLPage(_MarkdownPage):
    def run_link(self, number, source):
        title = html.escape("; ".join(source.values()))
        return f'<a href="#run-{number}" title="{title}">{number}</a>'

    def run_target(self, number):
        return f'<span id="run-{number}">{number}</span>'

    def verdict(self, sentence):
        return VERDICT.sub(lambda m: f'<b class="{slugify(m[0], "-")}">{m[0]}</b>', sentence)

    def figure(self, file, kind, caption):
        content = base64.b64encode((self.folder / file).read_bytes()).decode()
        image = f'<img alt="{html.escape(caption)}" src="data:image/{kind};base64,{content}">'
        return f"<figure>{image}<figcaption>{_inline(caption)}</figcaption></figure>"

    def table(self, header, rows):
        classes = [
            ("number" if is_number else "text") + (" paper" if name.startswith("paper") else "")
            for name, is_number in zip(header, _number_columns(header, rows))
        ]

        def line(tag, row):
            cells = (f'<{tag} class="{c}">{_inline(cell)}</{tag}>' for c, cell in zip(classes, row))
            return f"<tr>{''.join(cells)}</tr>\n"

        body = "".join(line("td", row) for row in rows)
        return f'<div class="table"><table>\n{line("th", header)}{body}</table></div>'


def _blocks(sections, kind):
    return [block for section in sections for block in section.blocks if isinstance(block, kind)]


def _inline(text, converter=markdown.Markdown()):
    # The leading letter keeps "> 30 s" from becoming a quotation, and "- 1" a list.
    return converter.reset().convert(f"x {text}")[len("<p>x") : -len("</p>")].strip()


def _number_columns(header, rows):
    """Returns whether each column holds mostly figures. Raises ValueError if a row does not fit."""
    columns = (list(filter(None, cells)) for _, *cells in zip(header, *rows, strict=True))
    figure = re.compile(r"[-+*<>\[ ]*\d(?!\d* [a-z]{3}|\d{3}-).{0,24}|-")
    return [2 * sum(bool(figure.fullmatch(c)) for c in cells) >= len(cells) for cells in columns]


# A fixed salt and no date: the same figures give the same file.
@matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "paper", "font.size": 9})
def _draw(curves, path):
    count = len(curves.panels)
    columns = 3 if count % 3 == 0 else min(count, 2)
    rows = -(-count // columns)
    figure = Figure((10 if columns > 1 else 7, 2.8 * rows + 0.5), layout="constrained")
    labels = dict.fromkeys(label for panel in curves.panels for label in panel.lines)
    styles = dict(zip(labels, zip(itertools.cycle(COLOURS), itertools.cycle(DASHES))))
    for number, panel in enumerate(curves.panels, 1):
        axes = figure.add_subplot(rows, columns, number)
        axes.set(xlabel=panel.x_label, ylabel=panel.y_label)
        axes.set_title(panel.title, fontsize=10)
        axes.set_yscale("log" if panel.log_y else "linear")
        axes.grid(color="#e5e5e5")
        axes.spines[["top", "right"]].set_visible(False)
        for label, (xs, ys) in panel.lines.items():
            colour, dash = styles[label]
            marker = "." if len(xs) < 20 else None
            (labels[label],) = axes.plot(xs, ys, color=colour, linestyle=dash, marker=marker)
            axes.locator_params("x", integer=max(xs, default=0) > 1)
    figure.legend(labels.values(), labels, loc="outside lower center", ncols=3, frameon=False)
    figure.savefig(path, metadata={"Date": None, "Creator": None})
