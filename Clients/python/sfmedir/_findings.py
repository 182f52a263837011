"""The findings that the search learns from a site's reports."""

import time
from typing import Any

import pandas as pd

from sfmedir._http import Connection

FINDING = ["name", "text", "author", "source", "listed", "off"]
CARD = ["kind", "name", "present", "absent", "unknown", "auroc", "auroc_without", "used"]
CARD += ["obstacle", "campaign"]
PAUSE_SECONDS = 0.5


class Findings:
    """A finding is a named search by words. The search learns it from the reports that affirm it.

    `Archive.search` then groups its results by the plausible findings, and `clause` quotes each
    report. A finding that is not shown is not excluded; `attrs["findings"]` has those that each
    query could get. A label such as `effusion=no` overrules a report. Changing a built-in finding,
    or that of another reader, needs the role uploader.
    """

    def __init__(self, connection: Connection):
        self._http = connection

    def list(self) -> pd.DataFrame:
        """A row for each finding, with its words in `text`. `source` names its starter list."""
        return pd.DataFrame(self._ask("GET")["findings"], columns=FINDING)

    def cards(self, wait: float = 0) -> pd.DataFrame:
        """A row for each kind of picture and finding: its patients, and whether it is `used`.

        `auroc` says how well the pictures predict it for new patients of one device, projection
        and site, and `auroc_without` how well these three do. `attrs["learning"]` is true while
        recent changes are missing. `wait` gives them some seconds, and then raises TimeoutError.
        """
        deadline = time.monotonic() + wait
        while (answer := self._ask("GET"))["learning"] and wait > 0:
            if time.monotonic() >= deadline:
                raise TimeoutError(f"the findings were not learned within {wait} seconds")
            time.sleep(PAUSE_SECONDS)
        rows = [
            {"kind": card["kind"]} | one for card in answer["cards"] for one in card["findings"]
        ]
        table = pd.DataFrame(rows, columns=CARD).astype({"used": bool})
        table.attrs.update(learning=answer["learning"], obstacle=answer["obstacle"])
        return table

    def save(self, name: str, text: str) -> None:
        """Adds a finding for all readers, or replaces its words. `text` is as in `cases`."""
        self._ask("PATCH", json={"name": name, "text": text})

    def delete(self, name: str) -> None:
        """Deletes a saved finding, or switches a built-in one off."""
        self._ask("PATCH", json={"name": name, "delete": True})

    def restore(self, name: str) -> None:
        """Gives a built-in finding its own words again."""
        self._ask("PATCH", json={"name": name, "restore": True})

    def _ask(self, method: str, **more: Any) -> dict[str, Any]:
        answer: dict[str, Any] = self._http.request(method, "findings", **more).json()
        return answer
