"""Tables as people save them, and early reports, through the command line and Python."""

import datetime
import io
import secrets

import openpyxl
import pandas as pd
import pytest

import sfmedir
from cluster.lab.dicom.objects import scan
from cluster.lab.harness import run

TITLES = ["Accession No.", "Diagnosis", "Diagnosis Source", "Diagnosis Date", "Smoker"]
LABELS = {
    "diagnosis": "Ödem",
    "diagnosis_source": "pathology",
    "diagnosis_date": "20260314",
    "smoker": "TRUE",
}


def number():
    return f"00{secrets.randbelow(9 * 10**7) + 10**7}"


def study(sites, **values):
    one = scan(**{"AccessionNumber": number(), "PatientID": number()} | values)
    sites.upload([one])
    return one


def labels_of(sites, one):
    return sites.lines("series", "ls", "--study", one.StudyInstanceUID)[0].get("labels", {})


def save(sites, content, name="table.csv"):
    return sites.write({name: content.encode() if isinstance(content, str) else content})[0]


def typed(sites, *words):
    """Runs a command without --json, and returns its exit code and its messages."""
    cluster = sites.cluster
    done = run(cluster.programs / "sfmedir", *words, "--config", cluster.config, check=False)
    return done.returncode, done.stderr


def workbook(accession):
    book = openpyxl.Workbook()
    book.active.append(["Read me first"])
    sheet = book.create_sheet("Knees")
    for row in (["Knee cohort"], [], TITLES):
        sheet.append(row)
    sheet.append([int(accession), "Ödem", "Pathology", datetime.date(2026, 3, 14), True])
    sheet["A4"].number_format = "0" * len(accession)
    book.save(file := io.BytesIO())
    return file.getvalue()


def text(accession):
    return f"Knees;;\n\n{';'.join(TITLES)}\n{accession};Ödem;pathology;14.03.2026;TRUE\n \n"


@pytest.mark.filterwarnings("ignore:the sheet 'Sheet' lacks the titles")
def test_each_form_of_a_table_gives_the_same_labels_at_each_door(sites):
    forms = [
        (workbook, {}),
        (lambda accession: text(accession).replace(";", "|").encode("utf-16"), {}),
        (lambda accession: text(accession).encode("cp1252"), {"encoding": "windows-1252"}),
    ]
    for make, options in forms:
        first, second = study(sites), study(sites)
        words = [word for name, value in options.items() for word in (f"--{name}", value)]
        sites.cluster.command("label", "--import", save(sites, make(first.AccessionNumber)), *words)
        table = sites.python.label(save(sites, make(second.AccessionNumber)), **options)
        assert list(table.status) == ["changed"]
        assert labels_of(sites, first) == labels_of(sites, second) == LABELS
        assert len(sites.python.cases(patient=first.PatientID, label={"smoker": "yes"})) == 1


def test_an_ambiguous_table_changes_nothing(sites):
    hers, his = study(sites), study(sites)
    start = f"accession,study_uid,diagnosis_date,k\n{hers.AccessionNumber},,,x\n"
    rows = {
        f"{his.AccessionNumber},,03/04/05,x": "which number is the year",
        f"{hers.AccessionNumber},{his.StudyInstanceUID},,x": "different case",
    }
    for row, cause in rows.items():
        code, messages = typed(sites, "label", "--import", path := save(sites, start + row))
        assert code == 65 and "line 3" in messages and cause in messages
        with pytest.raises(sfmedir.Error, match=f"Line 3: .*{cause}"):
            sites.python.label(path)
    assert labels_of(sites, hers) == labels_of(sites, his) == {}


def test_a_row_that_contradicts_itself_is_refused_at_each_door(sites):
    one = study(sites)
    for title, value in {"study_date": "2019-03-04", "patient_name": "Nobody^Known"}.items():
        path = save(sites, f"accession,{title},k\n{one.AccessionNumber},{value},x\n")
        for words in (["ls"], ["rm"], ["admin", "study", "withhold"]):
            code, messages = typed(sites, *words, "--from", path)
            assert code == 65 and f"line 2: '{title}' differs" in messages
        for door in (sites.python.label, sites.python.cohort):
            with pytest.raises(sfmedir.Error, match=f"'{title}' differs"):
                door(path)
    assert labels_of(sites, one) == {}


def test_a_filtered_workbook_is_only_read(sites):
    shown, hidden = study(sites), study(sites)
    book = openpyxl.Workbook()
    for row in (["accession", "k"], [shown.AccessionNumber, "x"], [hidden.AccessionNumber, "y"]):
        book.active.append(row)
    book.active.row_dimensions[3].hidden = True
    book.save(file := io.BytesIO())
    path = save(sites, file.getvalue(), "filtered.xlsx")
    for *words, wanted in (("ls", "--from", 0), ("rm", "--from", 65), ("label", "--import", 65)):
        code, messages = typed(sites, *words, path)
        assert code == wanted and "hides 1 row" in messages


def test_a_dry_run_names_what_would_change(sites):
    one = study(sites)
    sites.cluster.command("label", one.AccessionNumber, "grade=1")
    path = save(sites, f"MRN,Exam date,grade\n{one.PatientID},1 March 2026,2\nnobody,2026-03-01,3")
    code, [first, second, summary], _ = sites.run("label", "--import", path, "--dry-run")
    assert (code, first["replaced"], second["status"]) == (1, "grade=1", "unmatched")
    assert summary["dry_run"] and "command_id" not in summary
    with pytest.warns(UserWarning, match="nobody"):
        assert list(sites.python.label(path, dry_run=True).replaced) == ["grade=1", ""]
    assert labels_of(sites, one) == {"grade": "1"}


def test_a_table_names_a_cohort_and_a_list_of_patients(lab, sites):
    first = study(sites)
    later = study(sites, PatientID=first.PatientID, StudyDate="20260402")
    other = study(sites)
    rows = f"{first.PatientID};02.04.2026\n{int(other.PatientID)};01.03.2026\n"
    path = save(sites, f"Cohort\nPatient ID;Study Date\n{rows}")
    code, lines, _ = sites.run("export", lab.root / "out", "--from", path)
    [unmatched] = [line for line in lines if line["type"] == "unmatched"]
    assert code == 1 and unmatched["line"] == 4 and "leading zeros" in unmatched["error"]
    manifest = lab.root / "out/manifest.csv"
    listed = sites.lines("series", "ls", "--from", manifest)
    assert [line["study_uid"] for line in listed] == [later.StudyInstanceUID]
    with pytest.warns(UserWarning, match="Line 4"):
        assert list(sites.python.cohort(path).study_uid) == [later.StudyInstanceUID]

    study(sites, PatientID=other.PatientID)
    doubtful = f"patient,date\n{first.PatientID},20260301\n{other.PatientID},20260301"
    code, _, messages = sites.run("rm", "--from", save(sites, doubtful))
    assert code == 65 and "line 3: the patient has 2 studies" in messages
    sites.cluster.command("rm", "--from", save(sites, f"patient,date\n{first.PatientID},20260402"))
    assert list(sites.python.cases(patient=first.PatientID).study_uid) == [first.StudyInstanceUID]
    shortened = save(sites, f"MRN\n{int(other.PatientID)}")
    code, messages = typed(sites, "admin", "study", "withhold", "--from", shortened)
    assert code == 66 and f"{other.PatientID} is stored" in messages
    objections = save(sites, f"Patient-ID,Date\n{first.PatientID},today\n{other.PatientID},")
    sites.cluster.command("admin", "study", "withhold", "--from", objections)
    assert sites.python.cases(patient=[first.PatientID, other.PatientID]).empty


def test_the_index_of_a_data_frame_names_cases_too(sites):
    first = study(sites)
    later = study(sites, PatientID=first.PatientID, StudyDate="20260402")
    table = pd.DataFrame({"MRN": [first.PatientID], "date": ["2026-04-02"], "k": ["x"]})
    sites.python.label(table.set_index("date"))
    assert (labels_of(sites, first), labels_of(sites, later)) == ({}, {"k": "x"})


def test_a_cohort_may_have_more_uids_than_one_filter(sites):
    one = study(sites)
    uids = [f"{one.StudyInstanceUID}.{n}" for n in range(300)] + [one.StudyInstanceUID]
    with pytest.warns(UserWarning, match="300 rows"):
        found = sites.python.cohort(save(sites, "\n".join(["StudyInstanceUID", *uids])))
    assert list(found.study_uid) == [one.StudyInstanceUID]


def test_a_report_waits_for_its_pictures_across_a_restart(sites):
    one = scan(AccessionNumber=number())
    message = (
        "MSH|^~\\&|||||20260302||ORU^R01|1|P|2.5\r"
        f"PID|||{one.PatientID}\rOBR|1||{one.AccessionNumber}\rOBX|1|TX|x||Osteoma.||||||F\r"
    )
    assert list(sites.python.label(save(sites, message, "a.hl7")).status) == ["waiting"]
    sites.cluster.dev("up", "--restart", "mo-1")
    [line] = sites.lines("waiting", "label", "--waiting")
    assert (line["accession"], line["patient_ids"]) == (one.AccessionNumber, [one.PatientID])
    sites.upload([one])
    assert labels_of(sites, one)["report"] == "Osteoma."
    assert sites.lines("waiting", "label", "--waiting") == []
