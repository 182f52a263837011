"""The tested programs, and the files of models."""

import array
import json
import pathlib
import struct
import sys
import time

from cluster.lab.harness import PROGRAMS, ROOT, json_lines, run

HERE = pathlib.Path(__file__).resolve().parent
# The options of federated.sh that each stage has.
RECIPE = {
    "batch": 16, "loss": "central", "adversarial_loss": "central", "rate": 2e-3, "rotation": 5,
    "shift": 0.03, "zoom": 0.05, "contrast": 0.1, "brightness": 0.02,
}
DAY_SECONDS = 86400
BEGAN = time.monotonic()


def say(text):
    print(f"[{time.monotonic() - BEGAN:4.0f} s] {text}", file=sys.stderr, flush=True)


def sfmedir(*words, check=True, seconds=900, program=None):
    """Runs a command, and returns its lines of JSON."""
    is_learning = words[0] in ("campaign", "federation", "model")
    path = PROGRAMS / (program or ("sfmedir-learn" if is_learning else "sfmedir"))
    return json_lines(run(path, *words, "--json", check=check, seconds=seconds).stdout)


def of_type(name, lines):
    return [line for line in lines if line["type"] == name]


def train(data, out, *options, check=True):
    """Trains in one process, without the pictures that participants hold out."""
    recipe = [f"--{key.replace('_', '-')}={value}" for key, value in RECIPE.items()]
    return sfmedir("model", "train", "--data", data, "--out", out, "--split", "random", "--bits",
                   16, "--seed", 1, "--threads", 1, "--class-codes", "equidistant", "--hold-out",
                   0.1, *recipe, *options, check=check, seconds=DAY_SECONDS)


def evaluate(data, *models, attacks=False):
    options = [] if attacks else ["--attack-steps", 0]
    return sfmedir("model", "eval", *models, "--data", data, "--split", "random", *options,
                   seconds=DAY_SECONDS, program="sfmedir-lab")


def read_model(path):
    """Returns the metadata, and the shape and the values of each tensor."""
    content = path.read_bytes()
    start = 8 + struct.unpack_from("<Q", content)[0]
    header = json.loads(content[8:start])
    metadata, tensors = header.pop("__metadata__"), {}
    for name, entry in header.items():
        assert entry["dtype"] == "F32", entry
        first, last = entry["data_offsets"]
        tensors[name] = entry["shape"], array.array("f", content[start + first : start + last])
    return metadata, tensors


def write_tumour_model(path):
    """Writes the committed tumour model with its head of 16 bits alone, as daemons need it."""
    metadata, tensors = read_model(ROOT / "cluster/lab/models/tmri-random-clean.safetensors")
    heads = json.loads(metadata.pop("heads"))
    first = sum(heads[: heads.index(16)])
    metadata["config"] = json.dumps(json.loads(metadata["config"]) | {"bits": 16})
    header, body = {"__metadata__": metadata}, bytearray()
    for name, (shape, values) in tensors.items():
        if name.startswith("head.fc."):
            row = len(values) // shape[0]
            shape, values = [16, *shape[1:]], values[first * row : (first + 16) * row]
        offsets = [len(body), len(body) + 4 * len(values)]
        header[name] = {"dtype": "F32", "shape": shape, "data_offsets": offsets}
        body += values.tobytes()
    text = json.dumps(header).encode()
    path.write_bytes(struct.pack("<Q", len(text)) + text + body)
    return path
