"""Reads omissions.csv in the ZIP file of an export (docs/formats/export.md#omissionscsv)."""

import csv
import io
import warnings
import zipfile

NAME = "omissions.csv"


def warn_of_damage(export: zipfile.ZipFile) -> dict[str, str]:
    """Returns the paths of the files that were stored with damage by their ids, and names them."""
    if NAME not in export.namelist():
        return {}
    rows = csv.DictReader(io.StringIO(export.read(NAME).decode("utf-8-sig"), newline=""))
    damaged = {row["id"]: row["path"] for row in rows if row["outcome"] == "damaged"}
    if damaged:
        names = ", ".join(f"{id} ({path})" for id, path in list(damaged.items())[:10])
        warnings.warn(
            f"{len(damaged)} files were damaged when the archive got them: {names}; see {NAME}",
            stacklevel=3,
        )
    return damaged
