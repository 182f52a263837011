"""Reports that radiologists wrote in 14 languages: `make check WHAT=search`.

DATA needs PARROT_v1_0.jsonl of https://github.com/PARROT-reports/PARROT_v1.0. The word lists were
chosen on its reports with even numbers, so only the others count.
"""

import json

import pytest

from cluster.lab.search.stored import Site
from cluster.lab.search.test_words import store

LISTED = ["German", "French", "Spanish"]
FINDINGS = (
    "pneumothorax, pleural effusion, pericardial effusion, fracture, hemorrhage, nodule, "
    "metastasis, embolism, aneurysm, stenosis, edema, atelectasis, pneumonia, cyst, ascites, "
    "abscess, thrombosis, emphysema, hernia, hematoma"
)


def test_a_report_and_its_translation_affirm_the_same(data, lab):
    path = data / "PARROT_v1_0.jsonl"
    if not path.exists():
        pytest.skip(f"needs {path}")
    reports = [row for row in map(json.loads, path.open()) if int(row["no"]) % 2]
    rows = reports + [
        {"no": row["no"], "language": "English", "report": row["translation"]}
        for row in reports
        if row["language"] in LISTED
    ]
    site = Site(lab, "none")
    store(site, lab.folder(), rows)

    def numbers(text, language):
        found = [site.stored[file] for file in site.db.cases(text=text).file_id]
        return {row["no"] for row in found if row["language"] == language}

    read = {site.stored[file]["no"] for file in site.db.cases(text="no zebra").file_id}
    others = {row["no"] for row in reports if row["language"] not in LISTED}
    print(f"  {len(read & others)} of {len(others)} reports in other languages were read")
    assert not read & others
    english = {finding: numbers(finding, "English") for finding in FINDINGS.split(", ")}
    for language in LISTED:
        own = {row["no"] for row in reports if row["language"] == language}
        found = {(finding, no) for finding in english for no in numbers(finding, language)}
        right = {(finding, no) for finding in english for no in english[finding] & own}
        understood = numbers("no zebra", language)
        print(
            f"  {language}: {len(understood)} of {len(own)} reports were read; "
            f"{len(found)} findings, {len(right)} in the translations, {len(found & right)} in both"
        )
        assert len(found & right) >= 0.85 * len(found)
