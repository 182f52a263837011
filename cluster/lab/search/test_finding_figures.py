"""How well reports alone teach the search: `make check WHAT=search DATA=...`.

DATA/pairs/manifest.csv has the columns path, split (train or test), group, codes and report. The
figures of docs/results.md are those of 2,310 frontal chest X-rays of Indiana University's
collection in Open-i, one of each patient, with its MeSH terms as the codes. The cluster gets the
train part with its reports, and never the codes. The test part asks with the picture alone.
"""

import numpy as np
import pandas as pd
import pytest

from cluster.lab.harness import processor_seconds
from cluster.lab.search.stored import Site, read_set

# Parts of the codes that count as each finding.
TRUTH = {
    "cardiomegaly": ["cardiomegaly", "cardiac shadow/enlarged"],
    "pleural effusion": ["pleural effusion"],
    "atelectasis": ["atelectasis"],
    "opacity": ["opacity", "airspace disease", "infiltrate", "consolidation", "pneumonia"],
    "congestion": ["pulmonary edema", "pulmonary congestion"],
    "hyperinflation": ["emphysema", "chronic obstructive", "hyperdistention"],
    "low lung volume": ["hypoinflation"],
    "granuloma": ["granuloma"],
    "scarring": ["cicatrix"],
    "tortuous aorta": ["tortuous"],
    "scoliosis": ["scoliosis"],
    "catheter or tube": ["catheters"],
}
TIMED_QUERIES = 60


def findings_of(row):
    return [any(code in row["codes"].lower() for code in codes) for codes in TRUTH.values()]


def lists_of(site, queries, **options):
    found = site.db.search([row["path"] for row in queries], **options)
    files = found.groupby("query").file_id.agg(list)
    return [[site.stored[file] for file in files[str(row["path"])]] for row in queries]


def judge(title, queries, lists):
    """A list shows a finding if two of its ten cases have it."""
    truth = pd.DataFrame(map(findings_of, queries), columns=list(TRUTH))
    counts = pd.DataFrame(np.sum([findings_of(row) for row in rows], 0) for rows in lists)
    counts.columns = truth.columns
    right, wrong = ((counts >= 2)[part].astype(float).mean() for part in (truth, ~truth))
    normal = [
        sum(row["codes"] == "normal" for row in rows) >= 2
        for query, rows in zip(queries, lists, strict=True)
        if query["codes"] == "normal"
    ]
    figures = {
        "shown": right.mean(),
        "mistaken": wrong.mean(),
        "normal": np.mean(normal),
        "misled": ((counts >= 7) & ~truth).any(axis=1).mean(),
    }
    print(f"  {title}:", ", ".join(f"{name} {value:.3f}" for name, value in figures.items()))
    print(pd.DataFrame({"queries": truth.sum(), "shown": right, "mistaken": wrong}).round(2))
    return figures


def cost_of(site, work):
    before = processor_seconds(site.cluster.pid("mu-1"))
    work()
    return processor_seconds(site.cluster.pid("mu-1")) - before


def cost_of_learning(site, name):
    """A new finding makes the daemon read all reports again."""
    site.db.findings.cards(wait=600)

    def learn():
        site.db.findings.save(name, "hernia")
        site.db.findings.cards(wait=600)

    seconds = cost_of(site, learn)
    site.db.findings.delete(name)
    return seconds


def measure(site, train, test):
    reported = [row for row in train if row["report"]]
    site.label(reported[: len(reported) // 10], report="report")
    tenth = cost_of_learning(site, "of a tenth")
    site.label(reported, report="report")
    whole = cost_of_learning(site, "of all")
    print(f"  learning {len(reported)} reports takes {whole:.2f} s, and a tenth {tenth:.2f} s")
    print(site.db.findings.cards(wait=600).drop(columns=["kind", "campaign"]).to_string())
    figures = judge("groups of findings", test, lists_of(site, test))

    costs = {"findings": 0.0, "none": 0.0}
    for head in [*costs] * 2:
        costs[head] += cost_of(site, lambda h=head: lists_of(site, test[:TIMED_QUERIES], head=h))
    print(f"  processor seconds of {2 * TIMED_QUERIES} queries, by head: {costs}")

    site.db.findings.save("meanwhile", "hernia")
    answered = 0
    while (
        site.db.search(test[0]["path"]).group.any() and site.db.findings.cards().attrs["learning"]
    ):
        answered += 1
    print(f"  {answered} queries got their groups while the daemon learned")

    for seed in range(3):
        texts = np.random.default_rng(seed).permutation([row["report"] for row in reported])
        shuffled = [row | {"report": text} for row, text in zip(reported, texts, strict=True)]
        site.label(shuffled, report="report")
        card = site.db.findings.cards(wait=600)
        print(f"  shuffled reports: {card.used.sum()} used, highest AUROC {card.auroc.max()}")
        assert not card.used.any() and not site.db.search(test[0]["path"]).group.any()
    assert figures["shown"] >= 0.47 and figures["shown"] - figures["mistaken"] >= 0.29
    assert figures["normal"] >= 0.9 and figures["misled"] <= 0.02
    assert costs["findings"] <= 1.2 * costs["none"] and whole <= 12 * tenth


@pytest.mark.timeout(3600)
def test_reports_alone_teach_the_findings_of_chest_x_rays(data, lab, encoder):
    train, test = (read_set(data / "pairs", split) for split in ("train", "test"))
    site = Site(lab, encoder)
    site.store(train)
    judge("no reports", test, lists_of(site, test))
    measure(site, train, test)
