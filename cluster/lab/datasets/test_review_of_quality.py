"""The review of the data's quality, in Python and on the page (docs/use/quality.md)."""

import numpy as np
import pandas as pd
import pytest
from PIL import Image
from playwright.sync_api import expect

import sfmedir
from cluster.lab.datasets.test_volumes import stack
from cluster.lab.dicom.objects import encoded
from cluster.lab.harness import wait_for
from cluster.lab.page.hospital import settle

# The settings of the review were chosen with the seeds below 100.
PLANTINGS = range(100, 110)


def store(hospital, paths, **labels):
    """Uploads pictures with labels, and waits for their embeddings. Returns their series."""
    names = [str(path) for path in paths]
    stored = hospital.db.upload(paths, labels=pd.DataFrame({"path": names} | labels))
    ids = list(stored.set_index("path").series_id[names])
    body = {"cases": ids}
    session = hospital.session()
    wait_for(
        "the embeddings",
        lambda: session.post("quality", json=body).json()["unembedded"] == 0,
        seconds=3000,
    )
    return ids


def test_copies_gaps_and_damage_are_listed_for_readers_and_researchers(lab, new_hospital):
    hospital, folder = new_hospital(), lab.folder()
    whole, gapped, cut = stack(5), stack(6), stack(3)
    copy = stack(5, pixels=[one.pixel_array for one in whole])
    files = [*map(encoded, whole + copy + gapped[:2] + gapped[3:] + cut)]
    files[-1] = files[-1][:-1000]
    for at, file in enumerate(files):
        (folder / f"{at:02}.dcm").write_bytes(file)
    with pytest.raises(sfmedir.IncompleteUpload) as caught:
        hospital.db.upload(folder)
    ids = list(caught.value.table.series_id.unique())
    with pytest.warns(UserWarning, match="4 series have no embedding"):
        table = hospital.db.quality()
    assert list(table.issue) == ["damaged", "copy", "gap", ""]
    assert {table.id[1], *table.other_ids[1]} == set(ids[:2])
    assert [table.id[0], table.id[2]] == [ids[3], ids[2]]
    assert table.detail[2] == "1 slice (number 3) is missing between 2 and 6 mm"
    with pytest.warns(UserWarning, match="no embedding"):
        assert len(hospital.db.quality(caught.value.table)) == 4
    researcher = sfmedir.connect(hospital.url, hospital.token(["researcher"]))
    with pytest.warns(UserWarning, match="no embedding"):
        assert list(researcher.quality(modality="MR").issue[:2]) == ["copy", "gap"]
    with pytest.raises(sfmedir.Error, match="either cases or filters"):
        hospital.db.quality(ids, modality="MR")
    page = hospital.page()
    page.get_by_role("link", name="Quality").click()
    expect(page.locator(".quality-list b")).to_have_text(["Damaged file", "Copy", "Missing slices"])
    page.keyboard.press("r")
    expect(page.locator(".quality-evidence figure canvas")).to_have_count(2)
    page.reload()
    expect(page.locator(".quality-list b")).to_have_text(["Copy", "Missing slices"])


def test_one_key_corrects_a_label_and_undo_takes_that_back(lab, encoder, new_hospital):
    hospital, folder = new_hospital("--encoder", encoder), lab.folder()
    random = np.random.default_rng(3)
    y, x = np.mgrid[:96, :96]
    for at in range(24):
        first, second = random.uniform(0.2, 0.6, 2)
        rings = np.sin(first * np.hypot(x - 96 * second, y - random.uniform(20, 70)))
        pattern = np.sin(first * x + second * y) if at % 2 else rings
        grey = 128 + 90 * pattern + random.normal(0, 8, x.shape)
        Image.fromarray(grey.clip(0, 255).astype("u1")).save(folder / f"{at:02}.png")
    values = ["rings", "<b>stripes"] * 12
    store(hospital, sorted(folder.iterdir()), shape=values)
    # Each slice of this series has the wrong label of its own.
    stripes = [(2000 + 1500 * np.sin(0.4 * x + turn * y)).astype("<u2") for turn in (0.3, 0.35)]
    for at, one in enumerate(stack(2, pixels=stripes)):
        (folder / f"{at}.dcm").write_bytes(encoded(one))
    slices = sorted(folder.glob("*.dcm"))
    wrong = store(hospital, slices, shape="rings", level="file")[0]
    table = hospital.db.quality(key="shape")
    # Some of these patterns are near copies too.
    [first] = [row for row in table.itertuples() if "label" in row.issues]
    assert (first.id, first.value, first.suggested) == (wrong, "rings", "<b>stripes")
    page = hospital.page()
    page.goto(f"{hospital.url}/#quality?key=shape")
    page.get_by_role("button", name="Doubtful label 1").click()
    settle(page)
    page.keyboard.press("a")
    expect(page.locator(".quality-detail .good")).to_have_text("Now <b>stripes, was rings")
    assert hospital.db.cases(within=wrong, label="shape=rings").empty
    assert hospital.db.cases(within=wrong)["shape"][0] == "<b>stripes"
    page.keyboard.press("Control+z")
    expect(page.locator("#notice")).to_contain_text("The label is rings again")
    assert hospital.db.cases(within=wrong)["shape"][0] == "rings"


def planted(truth, seed):
    """Gives 5 % of the cases another class at random."""
    random = np.random.default_rng(seed)
    labels = truth.copy()
    for at in random.choice(len(truth), round(0.05 * len(truth)), replace=False):
        labels[at] = random.choice(sorted(set(truth) - {truth[at]}))
    return labels


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("name", ["knee", "blood"])
def test_the_first_tenth_has_half_of_the_planted_labels(options, encoder, new_hospital, name):
    data = options.blood or pytest.skip("needs data sets: set ARGUMENTS=--blood=FOLDER")
    rows = pd.read_csv(data.parent / name / "manifest.csv")
    hospital = new_hospital("--encoder", encoder)
    truth = rows["class"].to_numpy()
    keys = {f"planting_{seed}": planted(truth, seed) for seed in PLANTINGS}
    paths = [data.parent / name / path for path in rows.path]
    ids = np.array(store(hospital, paths, patient=rows.group, **keys))
    shares = []
    for key, labels in keys.items():
        table = hospital.db.quality(key=key)
        assert len(table) == len(rows)
        wrong = table.id.isin(ids[labels != truth])
        shares.append(wrong[: len(table) // 10].sum() / wrong.sum())
        listed = table.issue != ""
        print(
            f"  {name}, {key}: {shares[-1]:.2f} of {wrong.sum()} in the first tenth; the page "
            f"lists {listed.sum()} cases with {wrong[listed].sum()} of them"
        )
    print(f"  {name}: mean {np.mean(shares):.2f}, least {min(shares):.2f}")
    assert min(shares) >= 0.5
