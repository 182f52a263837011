"""The quality of searches on real pictures: `make check WHAT=search DATA=...`."""

import collections
import hashlib
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from cluster.lab.harness import DEFAULT_MODEL, PROGRAMS, run
from cluster.lab.search.stored import Site, precision, read_set


@pytest.fixture
def site(data, lab, encoder):
    return Site(lab, encoder)


def mean(measure, queries):
    with ThreadPoolExecutor(2) as pool:
        return np.mean(list(pool.map(measure, queries)), 0).round(3)


def precision_after_marks(site, queries):
    def measure(query):
        first = site.search(query["id"], k=20, head="none")
        like = [row["id"] for row in first[:10] if row["class"] == query["class"]]
        unlike = [row["id"] for row in first[:10] if row["class"] != query["class"]]
        second = site.search(query["id"], like=like, unlike=unlike)
        assert not {row["group"] for row in first[:10]} & {row["group"] for row in second}
        return precision(query, first[10:]), precision(query, second)

    before, after = mean(measure, queries)
    print(f"  P@10 of the next ten, {len(queries)} queries: {before}; after marks {after}")
    return after


def test_knees_get_a_differential_and_follow_marks(site, data):
    train, test = (read_set(data / "knee", split) for split in ("train", "test"))
    site.store(train)
    site.label(train, diagnosis="class")
    site.wait_for_head(len(site.stored))

    def measure(query):
        found = [row["class"] for row in site.search(query["path"])]
        [(usual, count)] = collections.Counter(found).most_common(1)
        truth = query["class"]
        return found[0] == truth, truth not in found, count >= 9 and usual != truth, len(set(found))

    first, absent, wrong, shown = mean(measure, test)
    print(f"  first right {first}, truth absent {absent}, nine wrong {wrong}, diagnoses {shown}")
    site.store(test)
    assert precision_after_marks(site, test) >= 0.60
    assert first >= 0.70 and absent <= 0.07 and wrong <= 0.05 and shown <= 2.3


def test_blood_cells_follow_marks(site, data):
    rows = read_set(data / "blood", "test")
    site.store(rows)
    assert precision_after_marks(site, rows) >= 0.55


def test_a_box_finds_marked_findings_of_the_chest(site, data):
    rows = read_set(data / "chest")
    site.store(rows)
    marked = [row for row in rows if row["box"]]
    queries = [row for row in marked if row["split"] == "test"]

    def by_box(query, **options):
        return precision(query, site.search(query["id"], region=query["box"].split(), **options))

    chance = mean(lambda query: precision(query, rows) * 10 / len(rows), queries)
    whole = mean(lambda query: precision(query, site.search(query["id"])), queries)
    unmarked = mean(by_box, queries)
    site.label(marked, box="box")
    found = mean(by_box, queries)
    print(f"  P@10 of {len(queries)} queries: chance {chance}, whole picture {whole},",
          f"box among unmarked pictures {unmarked}, among marked findings {found},",
          f"by place and size alone {mean(lambda query: by_box(query, robust=True), queries)}")
    assert found >= 0.48


@pytest.mark.timeout(5400)
def test_an_attack_on_tumours_gains_little_from_the_encoder(site, data, options):
    """Replays the white-box attacks of `bench search`, which stay in OUT for later runs."""
    rows = read_set(data / "tmri")
    cache = options.out / "tmri"
    if len(list(cache.glob("attacks/*"))) < 100:
        print(run(PROGRAMS / "sfmedir-learn", "bench", "search", "--data", data / "tmri", "--model",
                  DEFAULT_MODEL, "--attacks", 100, "--cache", cache, seconds=3600).stdout)
    site.store(rows)
    originals = {hashlib.sha256(row["path"].read_bytes()).hexdigest(): row for row in rows}

    def measure(folder):
        query = originals[folder.name]

        def attempt(path, **options):
            found = site.search(path, k=11, **options)
            return precision(query, [row for row in found if row["group"] != query["group"]][:10])

        # The later attempts attack the encoder too.
        attempts = sorted(folder.iterdir())
        return min(attempt(path, robust=True) for path in attempts[:3]), min(map(attempt, attempts))

    robust, usual = mean(measure, cache.glob("attacks/*"))
    print(f"  P@10 under attack: {robust} with --robust, {usual} without labels")
    assert robust - usual <= 0.05
