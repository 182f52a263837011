"""Records an evaluation of the paper's models: python3 -m cluster.lab.eval.models FOLDER.

FOLDER has the results of `make bench WHAT=eval`. This program replaces figures.json beside the
models, which `make paper` reads, and the table in docs/evaluation/models.md. It records today's
date and this machine, so run it where the evaluation ran.
"""

import argparse
import hashlib
import itertools
import json
import pathlib
import re

from cluster.lab.eval.paper import running

MODELS = running.ROOT / "cluster/lab/models"
FIGURES = MODELS / "figures.json"
PAGE = running.ROOT / "docs/evaluation/models.md"
SETS = ("tmri", "kct", "amri")
SPLITS = ("random", "group")
STAGES = ("clean", "adversarial")
CUTS = (100, 200, 500, 1000)
TABLE = re.compile(r"(?m)^\| model \| normal \|.*\n(?:\|.*\n)+")


def committed():
    """Returns the figures of the committed models, and their source."""
    return json.loads(FIGURES.read_text())


def read_evaluations(folder):
    """Returns the lines that `sfmedir-lab model eval --figures` wrote for each set."""
    texts = ((folder / f"{name}.json").read_text() for name in SETS)
    return [json.loads(line) for text in texts for line in text.splitlines()]


def figures_of(evaluations):
    """Returns mAP by keys such as "tmri group clean normal 100 16", which end with k and bits."""
    figures = {}
    for line in evaluations:
        stage = line["stage"]
        found = {
            f"{stage} attacked 100": line["adversarial_map_at_100"],
            f"{stage} away 100": line["nontargeted_map_at_100"],
        }
        curves = {stage: line["cuts"]}
        # Each model has its own baseline of chance. The tables show only one.
        if stage == "adversarial":
            curves |= {"pixels": line["pixel_cuts"], "chance": line["shuffled_cuts"]}
        for name, cuts in curves.items():
            found |= {f"{name} normal {cut['k']}": cut["map"] for cut in cuts if cut["k"] in CUTS}
        for key, value in found.items():
            figures[f"{line['dataset']} {line['protocol']} {key} {line['bits']}"] = round(value, 3)
    return figures


def problem(line):
    """Returns why a line is no full evaluation of a committed model, or None."""
    path = MODELS / f"{line['dataset']}-{line['protocol']}-{line['stage']}.safetensors"
    if not path.exists() or hashlib.sha256(path.read_bytes()).hexdigest() != line["model_sha256"]:
        return f"the evaluated model is not {path}"
    radius = round(255 * line.get("attack_radius", 0), 3)
    attack = (line.get("attack_steps"), radius, line.get("attacked_queries"))
    if attack != (100, 8, line["queries"]):
        return "the attack must take 100 steps within 8/255, on all queries"
    remarks = [remark for remark in line["remarks"] if "taken as it is" not in remark]
    return "; ".join(remarks) or None


def table(figures):
    """Returns the table of the page: mAP@100 with 16 bits."""
    lines = [
        "| model | normal | targeted attack | attack away | pixels | chance |",
        "|---|---:|---:|---:|---:|---:|",
    ]
    for name, split, stage in itertools.product(SETS, SPLITS, STAGES):
        columns = [f"{stage} {queries}" for queries in ("normal", "attacked", "away")]
        columns += ["pixels normal", "chance normal"]
        cells = [f"{figures[f'{name} {split} {column} 100 16']:.3f}" for column in columns]
        lines.append(f"| `{name}-{split}-{stage}` | {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=pathlib.Path)
    try:
        evaluations = read_evaluations(parser.parse_args().folder)
    except OSError as error:
        raise SystemExit(f"{error.filename}: {error.strerror}; run 'make bench WHAT=eval'")
    for line in evaluations:
        if reason := problem(line):
            raise SystemExit(f"{line['model']}: {reason}")
    figures = figures_of(evaluations)
    PAGE.write_text(TABLE.sub(table(figures), PAGE.read_text()))
    result = {"figures": figures, "source": running.source("make bench WHAT=eval DATA=DIR")}
    FIGURES.write_text(json.dumps(result, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()
