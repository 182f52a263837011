"""The sections for Tables 5 to 10, and their verdicts."""

import csv
import functools
import itertools
import math
import pathlib

from cluster.lab.eval.paper.page import Curves, Panel, Row, Section, Table, grade

# For each set: its title, and the paper's tables for normal and for attacked queries.
SETS = {"amri": ("Alzheimer MRI", 5, 8), "tmri": ("tumour MRI", 6, 9), "kct": ("kidney CT", 7, 10)}
PEERS = {
    "alexnet": "AlexNet",
    "vgg16": "VGG16",
    "densenet121": "DenseNet121",
    "densenet201": "DenseNet201",
}
CONVNEXTS = {"convnext": "ConvNeXt (PyTorch)", "sfmedir": "ConvNeXt (sfmedir)"}
BACKBONES = PEERS | CONVNEXTS
STAGES = {"clean": "before", "adversarial": "after"}
SPLITS = ("random", "group")
QUERIES = ("normal", "attacked")
CUTS = (100, 200, 500, 1000)
BITS = (8, 16, 32, 64)
# A repeated training should give each mAP within this difference.
TOLERANCE = 0.02
# The paper rounds to two digits.
ROUNDING = 0.005

SPLITS_NOTE = """\
Test pictures are the queries, and training pictures are the database. A result is relevant if it
has the query's class. mAP@k is the mean average precision of the first k results; 1 is best.
"Before" and "after" refer to adversarial training. The **random** split shuffles pictures as the
paper does, so slices of one person are on both sides. The **group** split keeps persons (Alzheimer
MRI), series (kidney CT) or near duplicates (tumour MRI) on one side. Our sets are parts of the
paper's: 5,472 of 6,400, 4,589 of 12,446 and 5,604 of 7,023 pictures.

The **released** ConvNeXt is the fully trained one in `cluster/lab/models/`. Its settings were
chosen with these test pictures, and differ between sets and splits
(`cluster/lab/train/models.sh`). On the group split, the networks for Alzheimer MRI and kidney CT
started from a hardened tumour network. No network on this page was trained in a federation."""
METHOD = """\
### How the backbones were trained

All get the same pictures, head (mean, layer normalization, linear layer), losses, optimizer and
learning rates. These settings were chosen for ConvNeXt, and were not tuned for any other backbone.
The losses are the product's (`--loss central --adversarial-loss central`). ConvNeXt is trained
twice, by the peers' code and by `sfmedir-learn model train`, as a check of the peers' code. The
two use different random numbers, and their mAP@100 differs by up to {twins:.3f}.

**What was cut**, so that all trainings fit into {hours:.1f} hours of one core:

- {epochs} clean and {adversarial_epochs} adversarial epochs. The released ConvNeXt had 80 to 255,
  and also a moving average, stochastic depth, four heads and stronger attacks in training.
- Pictures have 64 x 64 pixels. Only tumour MRI and 16 bits are compared.
- No network is pretrained.
- The peers keep all their convolutions, but with fewer channels, so that they are about as large
  as our ConvNeXt. That one is also smaller than any published ConvNeXt.
- AlexNet and VGG16 get the common head instead of their fully connected layers, and batch
  normalization.
- The attack of the evaluation has {steps} steps of {step_size}/255, not 100 steps of 1/255.

So the ranking is that of small networks after a short training. Longer trainings, equal processor
time or large pretrained networks may give another one."""


def sections(result):
    return [_section(result, name, queries) for queries in QUERIES for name in SETS]


def published(table, backbone, stage, queries, k=100, bits=16):
    """Returns a figure of the paper."""
    backbone = "convnext" if backbone in CONVNEXTS else backbone
    return float(_published()[str(table), backbone, stage, queries, str(k)][BITS.index(bits)])


def largest_difference(row, other):
    """Returns the largest difference between two trainings in the mAP at any of CUTS."""
    cells = itertools.product(STAGES, QUERIES, CUTS)
    return max(abs(_map(row, *cell) - _map(other, *cell)) for cell in cells)


def ranking_verdict(rows, stages, queries):
    """Says whether ConvNeXt is the best of the backbones that the same code has trained."""
    cases = []
    for split, stage in itertools.product(SPLITS, stages):
        ours = rows[f"convnext-{split}"]
        peers = (rows[f"{name}-{split}"] for name in PEERS)
        rival = max(peers, key=lambda row: _map(row, stage, queries))
        errors = [row["scores"][stage][queries]["error"]["100"] for row in (ours, rival)]
        noise = max(2 * math.hypot(*errors), _seed_spread(rows, stage, queries))
        own, other = _map(ours, stage, queries), _map(rival, stage, queries)
        words = f"{own:.3f} against {other:.3f} of {PEERS[rival['backbone']]}"
        cases.append((own - other, noise, words))
    ahead = [lead > noise for lead, noise, _ in cases]
    behind = sum(-lead > noise for lead, noise, _ in cases)
    return ahead, (
        f"the ranking {grade(ahead).lower()} after the same short training, since ConvNeXt clearly"
        f" leads in {sum(ahead)} of {len(cases)} comparisons and is clearly behind in {behind} (at"
        f" worst {min(cases)[2]})"
    )


def level_verdict(figures, name, table, stages, queries):
    """Says whether the released ConvNeXt reaches the paper's figures."""
    goals = [published(table, "convnext", stage, queries) for stage in stages]
    reached, words = [], []
    for split in SPLITS:
        ours = [figures[f"{name} {split} {stage} {queries} 100 16"] for stage in stages]
        reached.append(all(value >= goal - ROUNDING for value, goal in zip(ours, goals)))
        values = " and ".join(f"{value:.3f}" for value in ours)
        pixels = figures.get(f"{name} {split} pixels {queries} 100 16", 0)
        if max(ours) < pixels:
            values += f", less than the {pixels:.3f} of raw pixels"
        words.append(("reaches" if reached[-1] else "misses", f"on the {split} split ({values})"))
    (verb, random), (other_verb, group) = words
    link = "and" if verb == other_verb else f"but {other_verb} that"
    claimed = " and ".join(f"{goal:.2f}" for goal in goals)
    return reached, f"the released ConvNeXt {verb} the paper's {claimed} {random} {link} {group}"


@functools.cache
def _published():
    with open(pathlib.Path(__file__).with_name("published.csv"), newline="") as file:
        return {tuple(row[:5]): row[5:] for row in csv.reader(file)}


def _map(row, stage, queries, k=100):
    return row["scores"][stage][queries]["map"][str(k)]


def _seed_spread(rows, stage, queries):
    """Returns the largest difference between trainings of the same backbone and split."""
    maps = {}
    for row in rows.values():
        key = PEERS.get(row["backbone"], "ConvNeXt"), row["split"]
        maps.setdefault(key, []).append(_map(row, stage, queries))
    return max(max(values) - min(values) for values in maps.values())


def _section(result, name, queries):
    title, *tables = SETS[name]
    table = tables[QUERIES.index(queries)]
    stages = list(STAGES) if queries == "normal" else ["adversarial"]
    checks, sentence = level_verdict(result["models"]["figures"], name, table, stages, queries)
    blocks = [SPLITS_NOTE] if table == 5 else []
    blocks += _released(result["models"], name, table, queries)
    if name == "tmri":
        ahead, ranking = ranking_verdict(result["rows"], stages, queries)
        checks, sentence = checks + ahead, f"{sentence}; {ranking}"
        blocks += _normal_blocks(result) if queries == "normal" else _attacked_blocks(result)
    else:
        checks.append(False)
        sentence += "; the ranking of the backbones was not tested on this set"
    heading = f"Table {table}: {title}, {queries} queries"
    return Section(heading, _claim(table, queries), f"{grade(checks)}: {sentence}.", blocks)


def _claim(table, queries):
    def figures(backbone):
        return [f"{published(table, backbone, stage, queries):.2f}" for stage in STAGES]

    before, after = figures("convnext")
    others = "; ".join(f"{title} {' and '.join(figures(name))}" for name, title in PEERS.items())
    quality = "best" if queries == "normal" else "most robust"
    claim = (
        f"ConvNeXt is the {quality} backbone, with a mAP@100 at 16 bits of {before} before and"
        f" {after} after adversarial training ({others})."
    )
    ahead = [title for name, title in PEERS.items() if figures(name)[1] > after]
    if ahead:
        claim += f" The paper's own table has {' and '.join(ahead)} ahead after that training."
    return claim


def _columns(table):
    """Returns title, kind of queries and k for each measure of one of the paper's tables."""
    if table <= 7:
        return [(f"@{k}", "normal", k) for k in CUTS]
    return [(queries, queries, 100) for queries in QUERIES]


def _header(first, table):
    measures = [[f"paper {title}", "random", "group"] for title, _, _ in _columns(table)]
    return [first, "adversarial training", *itertools.chain(*measures)]


def _released(models, name, table, queries):
    figures, rows = models["figures"], []
    lengths = [bits for bits in BITS if f"{name} group clean normal 100 {bits}" in figures]
    for bits, stage in itertools.product(lengths, STAGES):
        cells = [f"{bits} bits", STAGES[stage]]
        for _, kind, k in _columns(table):
            cells.append(f"{published(table, 'convnext', stage, kind, k, bits):.2f}")
            cells += [f"{figures[f'{name} {s} {stage} {kind} {k} {bits}']:.3f}" for s in SPLITS]
        rows.append(Row(cells, models["source"]))
    caption = "The released ConvNeXt: mAP@100. A targeted attack takes 100 steps within 8/255."
    if queries == "normal":
        caption = "The released ConvNeXt: mAP@k, beside two baselines that learn nothing."
        for baseline in ("pixels", "chance"):
            cells = [baseline, ""]
            for k in CUTS:
                keys = [f"{name} {split} {baseline} normal {k} 16" for split in SPLITS]
                cells += ["", *(f"{figures[key]:.3f}" for key in keys)]
            rows.append(Row(cells, models["source"]))
    if len(lengths) > 1:
        caption += " The code lengths are heads of one network, so they differ little."
    return [Table(caption, _header("code", table), rows)]


def _comparison(rows, table, caption):
    lines = []
    for stage, (backbone, title) in itertools.product(STAGES, BACKBONES.items()):
        cells = [title, STAGES[stage]]
        for _, kind, k in _columns(table):
            cells.append(f"{published(table, backbone, stage, kind, k):.2f}")
            for split in SPLITS:
                maps = {name: _map(rows[f"{name}-{split}"], stage, kind, k) for name in BACKBONES}
                mark = "**" if maps[backbone] == max(maps.values()) else ""
                cells.append(f"{mark}{maps[backbone]:.3f}{mark}")
        lines.append(Row(cells, [rows[f"{backbone}-{split}"]["source"] for split in SPLITS]))
    return Table(caption, _header("backbone", table), lines)


def _curves(rows, name, caption, axes, points, backbones=BACKBONES):
    """Returns a panel for each split and stage. points(row, stage) gives the x and y values."""
    panels = []
    for split, stage in itertools.product(SPLITS, STAGES):
        lines = {BACKBONES[key]: points(rows[f"{key}-{split}"], stage) for key in backbones}
        panels.append(Panel(f"{split} split, {stage} stage", *axes, lines))
    return Curves(name, caption, panels)


def _precision_curves(rows, queries, figures):
    def points(row, stage):
        precision = row["scores"][stage][queries]["precision"]
        return list(map(int, precision)), list(precision.values())

    caption = f"Precision of the first k results for {queries} queries (paper: {figures})."
    return _curves(rows, f"precision-{queries}", caption, ("k", "precision"), points)


def _largest_error(rows, queries):
    scores = (stage[queries] for row in rows.values() for stage in row["scores"].values())
    return max(score["error"]["100"] for score in scores)


def _normal_blocks(result):
    rows = result["rows"]
    caption = (
        "All backbones with the same short training, 16 bits: mAP@k. Bold is the best. The standard"
        f" error over the queries is at most {_largest_error(rows, 'normal'):.3f}. The verdict says"
        ' "clearly" if a difference exceeds two of its standard errors, and also all differences'
        " between two trainings of one backbone. It compares the five trainings in PyTorch, for"
        " each split and stage."
    )
    first = rows["convnext-random"]
    trained = [[rows[f"{name}-{split}"] for split in SPLITS] for name in BACKBONES]
    twins = max(
        abs(_map(rows[f"convnext-{split}"], *cell) - _map(rows[f"sfmedir-{split}"], *cell))
        for split in SPLITS
        for cell in itertools.product(STAGES, QUERIES)
    )
    hours = sum(row["seconds"] for pair in trained for row in pair) / 3600

    def recall(row, stage):
        return row["scores"][stage]["normal"]["curve"]

    def losses(row, stage):
        return list(zip(*enumerate(row["losses"][stage], 1)))

    recall_caption = "Precision over recall (paper: Figs. 10 and 11, h)."
    loss_caption = "Mean training loss of each epoch (paper: Fig. 8)."
    return [
        *(f"**{remark}**" for remark in result["remarks"]),
        _comparison(rows, 6, caption),
        _precision_curves(rows, "normal", "Figs. 10 and 11, e"),
        _curves(rows, "precision-recall", recall_caption, ("recall", "precision"), recall),
        METHOD.format(hours=hours, twins=twins, **first["recipe"], **first["attack"]),
        _sizes(trained),
        _curves(rows, "losses", loss_caption, ("epoch", "loss"), losses, [*PEERS, "convnext"]),
        *_repetitions(result),
    ]


def _sizes(trained):
    lines = []
    for title, pair in zip(BACKBONES.values(), trained):
        width = f"{100 * pair[0]['width']:g} %" if pair[0]["width"] else ""
        cells = [title, width, f"{pair[0]['parameters']:,}"]
        cells += [f"{row['seconds'] / 60:.1f}" for row in pair]
        lines.append(Row(cells, [row["source"] for row in pair]))
    header = ["backbone", "channels kept", "parameters", "minutes, random", "minutes, group"]
    return Table("Sizes, and processor time for training and evaluation.", header, lines)


def _repetitions(result):
    """Compares trainings with other seeds, and those of this run, with the first ones."""
    rows, lines = result["rows"], []
    measures = list(itertools.product(STAGES, QUERIES))

    def add(title, row, reference=None):
        cells = [title, str(row["recipe"]["seed"]), *(f"{_map(row, *m):.3f}" for m in measures)]
        difference = f"{largest_difference(row, reference):.3f}" if reference else ""
        lines.append(Row([*cells, difference], row["source"]))

    for name, row in rows.items():
        seeds = [other for key, other in rows.items() if key.startswith(f"{name}-")]
        title = f"{BACKBONES[row['backbone']]}, {row['split']}"
        first = result["replaced"].get(name, row)
        if seeds or first is not row:
            add(title, first)
        if first is not row:
            add(f"{title}, **trained again**", row, first)
        for other in seeds:
            add(title, other, first)
    header = ["training", "seed", *(f"{STAGES[stage]}, {kind}" for stage, kind in measures)]
    caption = "Repeated trainings: mAP@100, and the largest difference from the first at any k."
    return [Table(caption, [*header, "difference"], lines)] if lines else []


def _attacked_blocks(result):
    rows, control = result["rows"], result["control"]
    sample = rows["convnext-random"]["scores"]["clean"]["attacked"]["queries"]
    caption = (
        "All backbones with the same short training, 16 bits: mAP@100. The attacker knows the"
        f" network, and moves a query towards another class. {sample} queries are attacked before"
        " adversarial training and all after it; the paper attacks 10. The standard error is at"
        f" most {_largest_error(rows, 'attacked'):.3f}."
    )
    evaluations = [
        ("`sfmedir-lab model eval`", control["product"], control["product_source"]),
        ("the peers' code, with its shorter attack", control["peers"], result["source"]),
    ]
    lines = [Row([name, *(f"{v:.3f}" for v in maps)], source) for name, maps, source in evaluations]
    check = f"A check of the evaluation: both programs measure `{control['model']}`."
    return [
        _comparison(rows, 9, caption),
        _precision_curves(rows, "attacked", "Fig. 12"),
        Table(check, ["evaluation", *QUERIES], lines),
    ]
