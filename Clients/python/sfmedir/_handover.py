"""Studies for a patient or a colleague, and lists as teaching pages."""

import os
import tempfile
import warnings
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pandas as pd

from sfmedir import _omissions
from sfmedir._http import Connection, Error, checked

LINK = ["id", "study_id", "recipient", "created_at", "ends_at", "wrong_codes", "locked"]


class Handover:
    """Writes ZIP files that need no server, and makes links for people without a login."""

    def __init__(self, connection: Connection, ids: Callable[[Any], list[str]]):
        self._http, self._ids = connection, ids

    def media(self, cases: Any, file: str | os.PathLike[str], pseudonymised: bool = False) -> Path:
        """Writes cases of one person as a ZIP file with a DICOMDIR and index.html.

        The file is complete, or it is not written. `pseudonymised` warns of the files that it
        leaves out. Another warning names the files that were stored with damage.
        """
        params = {"media": True, "pseudonymised": pseudonymised}
        fields = self._download(Path(file), params=params, json={"cases": self._ids(cases)})
        if count := int(fields.get("Left-Out-Files", 0)):
            warnings.warn(f"{count} files cannot be pseudonymised, and are left out", stacklevel=2)
        with zipfile.ZipFile(file) as packed:
            _omissions.warn_of_damage(packed)
        return Path(file)

    def pages(self, list_id: str, file: str | os.PathLike[str], notes: bool = False) -> Path:
        """Writes a list as a ZIP file of teaching pages without names. Warns of what it omits.

        Titles and notes leave only if they consist of known medical words, unless `notes` says that
        you have checked them.
        """
        fields = self._download(Path(file), params={"list": list_id, "pages": True, "notes": notes})
        cases, texts = (int(fields[f"Left-Out-{what}"]) for what in ("Cases", "Notes"))
        if cases or texts:
            warnings.warn(f"left out: {cases} cases, and {texts} titles and notes", stacklevel=2)
        return Path(file)

    def link(self, study_id: str, recipient: str, days: int = 7) -> dict[str, Any]:
        """Makes a link to one study. Pass its `url` and its `code` on separately.

        An officer must have allowed links. This one ends no later than your token.
        """
        [study] = self._ids([study_id])
        json = {"id": study, "recipient": recipient, "days": days}
        # A second attempt would make a second link.
        made: dict[str, Any] = self._http.retrying(
            lambda: checked(self._http.client.post("links", json=json)).json(), seconds=0
        )
        return made

    def links(self) -> pd.DataFrame:
        """A row for each of your links that has not ended."""
        return pd.DataFrame(self._http.request("GET", "links").json()["links"], columns=LINK)

    def revoke(self, link_id: str) -> None:
        """Ends one of your links."""
        self._http.request("DELETE", f"links/{link_id}")

    def _download(self, path: Path, **request: Any) -> httpx.Headers:
        if path.exists():
            raise FileExistsError(f"{path} exists")
        with tempfile.TemporaryDirectory(dir=path.parent) as folder:
            part = Path(folder, "part")
            part.touch(0o600)

            def attempt() -> httpx.Headers:
                with self._http.client.stream("POST", "export", **request) as response:
                    with part.open("wb") as file:
                        file.writelines(checked(response).iter_bytes())
                    return response.headers

            fields: httpx.Headers = self._http.retrying(attempt)
            # A proxy may end a broken stream as if it were whole.
            if not zipfile.is_zipfile(part):
                raise Error("The download has broken off.", 502, "Try again.")
            part.rename(path)
        return fields
