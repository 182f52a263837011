"""The card of a data set, as tables and as plots."""

import html
from pathlib import Path
from typing import Any

import pandas as pd

from sfmedir._work import Place

PARTS = ["train", "validation", "test"]
COLOURS = ["#2a7f76", "#9b7fe0", "#e0a030"]
PROPERTIES = ["label", "device", "site", "year", "modality"]
ROW_PIXELS, NAME_PIXELS, BAR_PIXELS = 20, 170, 200


class Card:
    """What a data set has. A notebook shows it with plots, and `save` writes these as HTML.

    `about` has all values, as the HTTP API gives them.
    """

    def __init__(self, about: dict[str, Any]):
        self.about = about

    def counts(self, property: str = "label") -> pd.DataFrame:
        """The cases in each part by label, device, site, year or modality."""
        if property not in PROPERTIES:
            raise ValueError(f"a card counts by {', '.join(PROPERTIES)}, not by {property!r}")
        rows = [one for one in self.about["counts"] if one["property"] == property]
        index = pd.Index([_name(one) for one in rows], name=property)
        return pd.DataFrame([one["cases"] for one in rows], index, PARTS)

    @property
    def left_out(self) -> pd.DataFrame:
        """The selected cases that the set has not taken, by their reason."""
        return pd.DataFrame(self.about["left_out"], columns=["reason", "cases", "text"])

    @property
    def shortcuts(self) -> pd.DataFrame:
        """How well the device or the site alone predicts each label for new patients."""
        columns = ["property", "value", "auroc", "predicts"]
        return pd.DataFrame(self.about["shortcuts"], columns=columns).astype({"predicts": bool})

    def save(self, path: Place) -> None:
        title = html.escape(self.about["name"])
        page = f'<!doctype html><meta charset="utf-8"><title>{title}</title>{self._repr_html_()}'
        Path(path).write_text(page, encoding="utf-8")

    def __repr__(self) -> str:
        return "\n".join([*self._facts(), self.counts().to_string(), *self._remarks()])

    def _repr_html_(self) -> str:
        title, *facts = map(html.escape, self._facts())
        legend = " ".join(
            f'<span style="color:{colour}">■</span> {part}: {self.about["cases"][part]:,} cases of '
            f"{self.about['persons'][part]:,} patients&emsp;"
            for part, colour in zip(PARTS, COLOURS, strict=True)
        )
        tables = [self.counts(property) for property in PROPERTIES]
        plots = "".join(self._plot(table) for table in tables if list(table.index) != ["(none)"])
        remarks = "".join(f"<li>{html.escape(text)}</li>" for text in self._remarks())
        return (
            f'<div style="font-family:sans-serif"><h3>{title}</h3><p>{"<br>".join(facts)}</p>'
            f"<p>{legend}</p>{plots}<ul>{remarks}</ul></div>"
        )

    def _facts(self) -> list[str]:
        about = self.about
        form = ", pseudonymised" if about["pseudonymised"] else ""
        return [
            f"{about['name']}:{about['version']}",
            f"{sum(about['cases'].values()):,} cases with {about['slices']:,} slices{form}; "
            f"frozen on {about['frozen_at'][:10]} by {about['author']}",
            f"Selection: {', '.join(about['filters']) or 'all cases'}",
            f"Digest: {about['digest']}",
        ]

    def _remarks(self) -> list[str]:
        about = self.about
        return [
            *(f"Warning: {text}." for text in about["warnings"]),
            *(f"Left out: {one['cases']:,} cases; {one['text']}." for one in about["left_out"]),
            *(
                f"{one['value']} from the {one['property']} alone: AUROC {one['auroc']:.2f}."
                for one in about["shortcuts"]
                if one["predicts"]
            ),
            f"Kept together for possible copies or merges: {about['joined_persons']} patients.",
        ]

    def _plot(self, table: pd.DataFrame) -> str:
        title = self.about["target"] if table.index.name == "label" else table.index.name
        scale = BAR_PIXELS / max([1, *table.sum(axis=1)])
        shapes = [f'<text y="14" font-weight="bold">Cases by {html.escape(str(title))}</text>']
        for row, (name, *cases) in enumerate(table.itertuples(), start=1):
            top, left = row * ROW_PIXELS + 4, float(NAME_PIXELS)
            shown = name if len(name) <= 26 else f"{name[:25]}…"
            shapes.append(f'<text y="{top + 11}">{html.escape(shown)}</text>')
            for count, colour in zip(cases, COLOURS, strict=True):
                size = f'width="{count * scale:.1f}" height="14"'
                shapes.append(f'<rect x="{left:.1f}" y="{top}" {size} fill="{colour}"/>')
                left += count * scale
            shapes.append(f'<text x="{left + 5:.1f}" y="{top + 11}">{sum(cases):,}</text>')
        size = f'width="{NAME_PIXELS + BAR_PIXELS + 70}" height="{(len(table) + 2) * ROW_PIXELS}"'
        style = 'font-size="12" fill="currentColor" style="vertical-align:top"'
        return f"<svg {size} {style}>{''.join(shapes)}</svg>"


def _name(count: dict[str, Any]) -> str:
    further = count["further_values"]
    return f"({further} others)" if further else count["value"] or "(none)"
