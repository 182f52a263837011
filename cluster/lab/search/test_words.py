"""The search by words in both engines: `make check WHAT=search`."""

import numpy as np
import pytest

from cluster.lab.harness import noise_png
from cluster.lab.postgresql.server import Server
from cluster.lab.search.stored import Site, read_table

# Precision and recall.
GOALS = {"finding": (0.85, 0.85), "place": (0.78, 0.78), "without": (0.85, 0.75)}
LISTED = {
    "nodule": "Small nodules in the left lung.", "fibrose": "Ausgedehnte Lungenfibrosen beidseits.",
    "kyste": "Kystes du foie, pas de nodule.", "neumonía": "Neumonía basal, sin nódulos.",
    "frattura": "Fratture del femore, senza nodule.",
}
UNLISTED = {
    "结节": "右肺上叶见磨玻璃结节，边界清楚。", "結節": "右肺に結節を認める。", "결절": "우상엽에 결절이 있음",
    "ปอด": "พบก้อนเนื้อในปอดขวา", "легком": "Очаг в правом ЛЁГКОМ", "ΟΖΟΣ": "Όζος στον πνεύμονα",
    "عقيدة": "عُقَيْدة في الرئة", "गांठ": "फेफड़े में गांठ", "kırık": "Sağ kostada KIRIK",
    "derrame": "Não há derrame pleural.",
}
ITALIAN = "[language]\nitalian\n[denies following]\nsenza\n[findings]\nfrattura\n[fillers]\ndel\n"


def site_settings(lab, engine):
    return Server(lab).settings if engine == "postgresql" else ""


@pytest.fixture(params=["embedded", "postgresql"])
def site(request, lab):
    italian = lab.folder() / "italian.txt"
    italian.write_text(ITALIAN)
    return Site(lab, "none", mu=f'word_lists = ["{italian}"]\n{site_settings(lab, request.param)}')


def store(site, folder, rows):
    for number, row in enumerate(rows):
        row.update(path=noise_png(folder / f"{number}.png", 32))
    site.store(rows)
    site.label(rows, report="report")


def test_a_word_finds_its_report_in_15_languages(site, lab):
    reports = LISTED | UNLISTED
    store(site, lab.folder(), [{"report": report} for report in reports.values()])
    for word, report in reports.items():
        found = site.db.cases(text=word, verdict="unknown" if word in UNLISTED else None)
        assert list(found.report) == [report] and found.clauses[0][0] in report
        assert ("searched_literally" in found) == (word in UNLISTED)


def test_words_find_the_real_reports_that_affirm_them(data, site, lab):
    """The word lists were chosen on the reports with even numbers."""
    rows = read_table(data / "reports/reports.csv")
    store(site, lab.folder(), rows)
    numbers = {row["number"] for row in rows}
    parts = {"all": numbers, "odd": {number for number in numbers if int(number) % 2}}
    figures = {}
    for query in read_table(data / "reports/queries.csv"):
        for kind, verdict in [(query["kind"], "affirmed"),
                              (query["kind"] + " with suspicions", "affirmed,suspected")]:
            cases = site.db.cases(text=query["text"], verdict=verdict)
            found = {site.stored[file]["number"] for file in cases.file_id}
            for name, part in parts.items():
                if right := set(query["right"].split()) & part:
                    hits = len(found & right)
                    figures.setdefault((kind, name), []).append(
                        (hits / max(1, len(found & part)), hits / len(right)))
    for (kind, name), pairs in figures.items():
        print(f"  {kind}, {name} reports: precision and recall {np.mean(pairs, 0).round(3)}")
    assert np.mean(figures["finding with suspicions", "all"], 0)[1] >= 0.929
    for kind, goal in GOALS.items():
        assert (np.mean(figures[kind, "all"], 0) >= goal).all(), kind
