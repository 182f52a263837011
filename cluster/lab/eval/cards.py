"""Writes the model cards of cluster/lab/models from an evaluation: cards.py EVAL MODELS RUNS.

EVAL has a file of JSON lines for each data set, MODELS the models, and RUNS the output of
`cluster/lab/train/models.sh`. Each data set and split gets a card.
"""

import hashlib
import json
import pathlib
import struct
import sys
import textwrap

SETS = {
    "tmri": {
        "title": "brain tumour MRI",
        "picture": "magnetic-resonance picture of a head",
        "source": (
            "Brain Tumor MRI data set (Nickparvar; Figshare, SARTAJ and Br35H): 5,604 grey "
            "pictures, scaled to 128 x 128, without exact duplicates. The repository from which "
            "they were taken states no licence; others state CC0 for the same data set."
        ),
        "group": (
            "Near duplicates form a group, and each group is in one part only. The data set does "
            "not identify patients, so different slices of a patient may be in both parts."
        ),
        "limits": "1,347 of the distinct `notumor` pictures have an upside-down copy.",
    },
    "amri": {
        "title": "Alzheimer MRI",
        "picture": "magnetic-resonance slice of a brain",
        "source": (
            "Alzheimer MRI data set of four classes: 5,472 of its 6,400 grey slices, fitted into "
            "128 x 128. The repository from which they were taken states no licence; another one "
            "with the same pictures states the Open Database License."
        ),
        "group": "Each subject is in one part only.",
        "limits": (
            "`ModerateDemented` has two subjects, one in each part of the group split, so its "
            "figures say nothing about the class."
        ),
    },
    "kct": {
        "title": "kidney CT",
        "picture": "slice of a computed tomography of the abdomen",
        "source": (
            "CT KIDNEY data set (Islam et al., 2022): 4,589 of its 12,446 grey slices, scaled to "
            "128 x 128, without exact duplicates. The repositories from which they were taken "
            "state no licence; another one states CC BY 4.0 for the same data set."
        ),
        "group": (
            "Each series of consecutive slices is in one part only: 73 series for training, 14 for "
            "queries."
        ),
        "limits": (
            "Pictures were not flipped in training. Some classes have only two series among the "
            "queries of the group split."
        ),
    },
}
SPLITS = {
    "group": "the group split: {group}",
    "random": (
        "the random split, as in the paper: 80 % of the shuffled pictures. **It leaks**: "
        "neighbouring slices of a patient are in both parts, so a network that memorizes them has "
        "good figures. Compare the figures with those of pixels alone and of the group split."
    ),
}
STAGES = {"clean": "before adversarial training", "adversarial": "after adversarial training"}


def metadata(path):
    """Returns the metadata of a safetensors file."""
    with open(path, "rb") as file:
        (length,) = struct.unpack("<Q", file.read(8))
        if length > 1 << 20:
            raise SystemExit(f"{path}: the header of {length} bytes is too large")
        return json.loads(file.read(length))["__metadata__"]


def check_model(path, set_name, split, stage, rows):
    """Exits unless the rows are the results of all networks in this file."""
    if not path.exists():
        raise SystemExit(f"{path} does not exist")
    about = metadata(path)
    found = (about.get("dataset"), about.get("protocol"), about.get("stage"))
    if found != (set_name, split, stage):
        raise SystemExit(f"{path} has the data set, split and stage {found}")
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    if not rows or any(row["model_sha256"] != digest for row in rows):
        raise SystemExit(f"{path} has changed since 'make bench WHAT=eval'; run that again")
    lengths = json.loads(about.get("heads", "null")) or [json.loads(about["config"])["bits"]]
    if sorted(row["bits"] for row in rows) != sorted(lengths):
        raise SystemExit(f"{path}: not all code lengths {lengths} were evaluated")


def check(name, rows, models):
    """Exits unless the rows have all figures of the card, from a full evaluation."""
    set_name, split = name.split("-")
    for stage in STAGES:
        own = [row for row in rows if row["stage"] == stage]
        check_model(models / f"{name}-{stage}.safetensors", set_name, split, stage, own)
    for row in rows:
        radius = round(255 * row.get("attack_radius", 0), 3)
        attack = (row.get("attack_steps"), radius, row.get("attacked_queries"))
        if row["dataset"] != set_name or attack != (100, 8, row["queries"]):
            raise SystemExit(
                f"{name}: the attack had (steps, radius, queries) {attack} on {row['dataset']}, "
                f"expected {(100, 8, row['queries'])}"
            )
        if row["remarks"] and not all("taken as it is" in remark for remark in row["remarks"]):
            raise SystemExit(f"{name}: {row['remarks']}")


def number(value):
    return "-" if value is None else f"{value:.3f}"


def paragraph(text):
    return textwrap.fill(text, 100, break_long_words=False, break_on_hyphens=False)


def hours(run):
    """Returns the duration of a training according to its log."""
    last = (run / "log.jsonl").read_text().splitlines()[-1]
    return json.loads(last)["seconds"] / 3600


def initial_model(training):
    """Returns the file with the initial parameters of a training, or None."""
    words = training.split()
    return pathlib.Path(words[words.index("--init") + 1]) if "--init" in words else None


def start(training, runs):
    """Describes the initial parameters of a training."""
    initial = initial_model(training)
    if initial is None:
        return "from scratch"
    run = runs / initial.stem
    took = f" (trained for {hours(run):.1f} hours)" if run.is_dir() else ""
    return f"from `{initial.name}`{took}"


def trainings(name, models, runs):
    """Yields the lines about the trainings of both networks, which may be one or two."""
    if (runs / name).is_dir():
        parts = {"Both networks": (models / f"{name}-adversarial.safetensors", runs / name)}
    else:
        parts = {
            f"Network {when}": (models / f"{name}-{stage}.safetensors", runs / f"{name}-{stage}")
            for stage, when in STAGES.items()
        }
    shown = {path.name for path, _ in parts.values()}
    for part, (path, run) in parts.items():
        command = metadata(path)["training"]
        text = f"{part}: {start(command, runs)}, one seed, {hours(run):.1f} hours on one core."
        yield from (paragraph(text), "", "```", f"sfmedir-learn model train {command}", "```", "")
        initial = initial_model(command)
        if initial is not None and initial.name not in shown and (runs / initial.name).exists():
            shown.add(initial.name)
            first = metadata(runs / initial.name)["training"]
            yield from (f"`{initial.name}`: {start(first, runs)}.", "")
            yield from ("```", f"sfmedir-learn model train {first}", "```", "")


def properties(name, rows, models):
    """Yields the table of files, architecture, input and output."""
    about = metadata(models / f"{name}-adversarial.safetensors")
    config = json.loads(about["config"])
    yield from ("| | |", "|---|---|")
    for stage, what in STAGES.items():
        path = models / f"{name}-{stage}.safetensors"
        digest = hashlib.sha256(path.read_bytes()).hexdigest()
        size = path.stat().st_size / 1e6
        yield f"| `{path.name}` | {what}; {size:.1f} MB, SHA-256 `{digest[:16]}` |"
    depths, dims = (", ".join(str(n) for n in config[key]) for key in ("depths", "dims"))
    bits = ", ".join(str(length) for length in sorted({row["bits"] for row in rows}))
    yield (
        f"| Architecture | ConvNeXt with 1 channel, depths {depths}, dims {dims}; a linear head "
        f"for each code length: {bits} bits |"
    )
    side = about["input_side"]
    yield (
        f"| Input | grey picture from 0 to 1, fitted into {side} x {side} with black borders; the "
        "network computes (x - 0.5) / 0.25 |"
    )
    yield "| Output | bit k of the code is 1 if output k is not negative |"
    yield f"| Classes | {', '.join(json.loads(about['classes']))} |"
    yield "| Format | safetensors with the tensor names of timm's ConvNeXt |"


def figures(rows):
    """Yields the section with the results."""
    first = rows[0]
    yield "## Figures"
    yield paragraph(
        f"Queries: the {first['queries']:,} test pictures. Database: the {first['database']:,} "
        "training pictures. mAP@100 is divided by the number of hits; the values in brackets are "
        "mAP@100 as in information retrieval. Attacks know the network and change each query by "
        "at most 8/255 in 100 steps, towards the code of another class or away from its own "
        "code. Measured by `make bench WHAT=eval`."
    )
    yield ""
    yield (
        "| training | bits | clean | targeted attack, true label | attacker's label | attack away |"
    )
    yield "|---|---:|---:|---:|---:|---:|"
    for row in sorted(rows, key=lambda row: (row["stage"] != "clean", row["bits"])):
        cells = [
            f"{number(row.get(key))} ({number(row.get(key + '_retrieval'))})"
            for key in ("map_at_100", "adversarial_map_at_100")
        ]
        cells += [number(row.get(key)) for key in ("targeted_map_at_100", "nontargeted_map_at_100")]
        yield f"| {row['stage']} | {row['bits']} | {' | '.join(cells)} |"
    yield ""
    yield paragraph(
        "For comparison: pixels alone have an mAP@100 of "
        f"{number(first.get('pixel_map_at_100'))}, and the nearest picture has the query's class "
        f"for {number(first.get('pixel_accuracy'))} of the queries. A random order has an mAP@100 "
        f"of {number(first.get('shuffled_map_at_100'))}."
    )


def card(name, rows, models, runs):
    set_name, split = name.split("-")
    about = SETS[set_name]
    lines = [
        f"# Model card: {about['title']}, {split} split",
        "",
        paragraph(
            f"ConvNeXt networks that turn a grey {about['picture']} into a hash code. Codes of "
            "the same class have a small Hamming distance. One network was trained on clean "
            "pictures, the other one also with adversarial training."
        ),
        "",
        "**Research use only. This is not a medical device, and its results are not a diagnosis.**",
        "",
        *properties(name, rows, models),
        "",
        "## Data and protocol",
        paragraph(about["source"]),
        "",
        paragraph(f"Training pictures: {SPLITS[split].format(group=about['group'])}"),
        "",
        "## Training",
        "`cluster/lab/train/models.sh` runs these commands.",
        "",
        *trainings(name, models, runs),
        *figures(rows),
        "",
        "## Intended use",
        (
            "Retrieval experiments with SFMedIR, and comparisons with other hashing networks on "
            "these splits."
        ),
        "",
        "## Limits",
        f"- {about['limits']}",
        (
            "- The settings of the trainings were chosen with these test pictures. There is no "
            "validation set."
        ),
        (
            "- There is one seed. Most codes of a class are equal, so the order within a class is "
            "random."
        ),
        "- Other attacks, or more steps, may be stronger.",
        (
            "- Pictures from other scanners, sequences or body parts get a meaningless code "
            "without a warning."
        ),
        "- Codes reveal classes by design: masked codes also show which pictures are similar.",
        "",
    ]
    return "\n".join(lines)


def read_results(path):
    try:
        rows = [json.loads(line) for line in path.read_text().splitlines()]
        if rows and all("protocol" in row for row in rows):
            return rows
    except ValueError:
        pass
    raise SystemExit(f"{path} has no results of 'sfmedir-lab model eval'")


def main():
    if len(sys.argv) != 4:
        raise SystemExit("usage: cards.py EVAL MODELS RUNS")
    results, models, runs = (pathlib.Path(argument) for argument in sys.argv[1:])
    if not any((results / f"{set_name}.json").exists() for set_name in SETS):
        raise SystemExit(f"{results} has no results; run 'make bench WHAT=eval'")
    for set_name in SETS:
        path = results / f"{set_name}.json"
        if not path.exists():
            print(f"SKIPPED {set_name}: {path} does not exist", file=sys.stderr)
            continue
        rows = read_results(path)
        for split in SPLITS:
            name = f"{set_name}-{split}"
            own = [row for row in rows if row["protocol"] == split]
            if own:
                check(name, own, models)
                (models / f"{name}.md").write_text(card(name, own, models, runs))
                print(models / f"{name}.md")


if __name__ == "__main__":
    main()
