"""Who is who in an archive."""

import secrets
from collections.abc import Iterable
from typing import Any

import pandas as pd

from sfmedir._http import Connection

TRAITS = ["patient", "issuer", "patient_name", "birth_date", "sex"]
STUDY = ["study_id", "date", "modalities", "description", "accession", "series", "files"]
STUDY_COLUMNS = ["patient_id", *TRAITS, *STUDY, "stated_patient", "stated_name", "holds"]
DOUBT_COLUMNS = ["reason", "text", "patient_id", *TRAITS]
DOUBT_COLUMNS += [f"other_{key}" for key in ["patient_id", *TRAITS]] + ["to_merge", "to_split"]
DOUBT_COLUMNS += ["announced"]
STUDY_DOUBT_COLUMNS = ["study_id", "reason", "text", "advice", "answers", "waiting", "patient_id"]
STUDY_DOUBT_COLUMNS += [*TRAITS, "other_study_id", "other_patient_id"]

Names = str | Iterable[str]


class Patients:
    """Shows, merges and splits patients, and moves studies. It needs the role uploader.

    A name is a Patient ID, an id of any level, a UID or an accession number. A change raises
    `sfmedir.Error` with the candidates if a name may mean several people. It returns the concerned
    studies as they were before; `attrs["text"]` says what was decided, and `Archive.undo` takes the
    table. With `preview=True` nothing changes. No original ever changes.
    """

    def __init__(self, connection: Connection):
        self._http = connection

    def show(self, name: str) -> pd.DataFrame:
        """A row for each study of each patient whom the name may mean.

        `holds` lists the reasons of the legal holds that keep a study from being removed.
        `attrs["aliases"]` has the aliases of each `patient_id`.
        """
        return _studies(self._json("GET", "patients", params={"name": name})["patients"])

    def doubts(self) -> pd.DataFrame:
        """A row for each pair that may be one person, and for each patient who may be two.

        Decide one with `merge(row.to_merge)` or `split(row.to_split)`. `attrs["withheld"]` counts
        the doubts about withheld patients, which only the command line shows. If the hospital's
        system has caused the doubt, `announced` has its values; a merge accepts them.
        """
        answer = self._json("GET", "doubts")
        table = pd.DataFrame([_doubt(one) for one in answer["doubts"]], columns=DOUBT_COLUMNS)
        table.attrs["withheld"] = answer["withheld"]
        return table

    def studies_in_doubt(self) -> pd.DataFrame:
        """A row for each doubt about a study. Answer one with `decide`.

        `waiting` has the reports and diagnoses that wait for the decision.
        """
        answer = self._json("GET", "doubts")
        rows = [_study_doubt(one) for one in answer["studies"]]
        table = pd.DataFrame(rows, columns=STUDY_DOUBT_COLUMNS)
        table.attrs["withheld"] = answer["withheld"]
        return table

    def decide(self, *studies: Names, answer: str, preview: bool = False) -> pd.DataFrame:
        """Answers the doubts about studies.

        "confirm" says that a study is right as it is filed. "accept" and "reject" say whether the
        waiting reports and diagnoses belong to it.
        """
        if answer not in ("confirm", "accept", "reject"):
            raise ValueError("the answer must be 'confirm', 'accept' or 'reject'")
        return self._change(answer, studies, preview)

    def merge(self, *patients: Names, preview: bool = False) -> pd.DataFrame:
        """Says that the patients are one person, who keeps the first one's id.

        A single patient's studies are all of one person, which ends a proposed split.
        """
        return self._change("merge", patients, preview)

    def split(self, *names: Names, preview: bool = False) -> pd.DataFrame:
        """Gives studies of one patient to a new one, or says that patients are different people."""
        return self._change("split", names, preview)

    def move(self, *studies: Names, to: str, preview: bool = False) -> pd.DataFrame:
        """Gives studies that were filed under the wrong patient to the patient `to`."""
        return self._change("move", studies, preview, to=to)

    def _change(self, act: str, names: Iterable[Names], preview: bool, **more: str) -> pd.DataFrame:
        if any(isinstance(one, pd.DataFrame) for one in names):
            raise TypeError("give names or a column of them, such as table.study_id")
        subjects = [name for one in names for name in ([one] if isinstance(one, str) else one)]
        body = {"act": act, "subjects": subjects, "preview": preview} | more
        # A repeated request must not become a second command.
        command = "a" + secrets.token_hex(16)[1:]
        answer = self._json("POST", "patients/changes", json=body, params={"command": command})
        table = _studies(answer["patients"])
        keys = ["text", "study_ids", "changed", "patient_ids", "command_id"]
        table.attrs.update({key: answer[key] for key in keys if key in answer})
        return table

    def _json(self, method: str, path: str, **more: Any) -> Any:
        return self._http.request(method, path, **more).json()


def _studies(patients: list[dict[str, Any]]) -> pd.DataFrame:
    rows = [
        patient
        | study
        | {
            "stated_patient": study["stated"]["patient"],
            "stated_name": study["stated"]["patient_name"],
            "holds": [
                hold["reason"]
                for hold in patient.get("holds", [])
                if hold["hold_id"] in study["hold_ids"]
            ],
        }
        for patient in patients
        for study in patient["studies"]
    ]
    table = pd.DataFrame(rows, columns=STUDY_COLUMNS)
    table.attrs["aliases"] = {patient["patient_id"]: patient["aliases"] for patient in patients}
    return table


def _doubt(doubt: dict[str, Any]) -> dict[str, Any]:
    first, other = doubt["patients"][0], doubt["patients"][-1]
    if other is first:
        leaving = (one["stated"] for one in first["studies"] if one["study_id"] in doubt["split"])
        other = next(iter(doubt.get("announced") or leaving), {})
    others = {f"other_{key}": other.get(key, "") for key in ["patient_id", *TRAITS]}
    return {**first, **doubt, **others, "to_merge": doubt["merge"], "to_split": doubt["split"]}


def _study_doubt(doubt: dict[str, Any]) -> dict[str, Any]:
    own, *others = doubt["patients"]
    return {**own, **doubt, "other_patient_id": others[0]["patient_id"] if others else ""}
