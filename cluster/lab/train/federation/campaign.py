"""A campaign, run through the commands of the officer and of the sites' administrators."""

import hashlib
import json
import shutil

from cluster.lab.harness import Failure
from cluster.lab.train.federation.programs import HERE, RECIPE, of_type

TERMS = HERE / "accuracy.json"


def short_terms(name, stage=None, **changes):
    """The terms of the step `accuracy` with one stage of short rounds, and these changes."""
    stage = {"name": "clean", "rounds": 20, **RECIPE, **(stage or {})}
    if "local_epochs" not in stage:
        stage.setdefault("local_steps", 6)
    return json.loads(TERMS.read_text()) | {"name": name, "stages": [stage]} | changes


def fraction_bits(terms):
    """f of the first order. The norm bound must be a whole number."""
    return 30 - (len(terms["participants"]) * terms["norm_bound"] - 1).bit_length()


class Campaign:
    """All sites accept the terms. The rounds begin with `resume`."""

    def __init__(self, consortium, terms, parent=None):
        """`parent` is the file of the model with which the campaign begins."""
        self._parent = ["--parent", parent] if parent else []
        if parent:
            terms = terms | {"begins_with": hashlib.sha256(parent.read_bytes()).hexdigest()}
        self.consortium, self.name = consortium, terms["name"]
        path = consortium.folder / f"{self.name}.json"
        if self.name not in [line["name"] for line in consortium.call("campaign", "status")]:
            path.write_text(json.dumps(terms, indent=2))
            consortium.call("campaign", "start", path, *self._parent)
            self.call("pause")
        elif json.loads(path.read_text()) != terms:
            raise Failure(f"{path} has other terms; delete its folder to begin again")
        if self.call("status")[0]["round"] == 0:
            for site in consortium.sites:
                code = site.call("federation", "show", self.name)[0]["code"]
                site.call("federation", "accept", self.name, "--code", code)

    def call(self, command, *words):
        return self.consortium.call("campaign", command, self.name, *words)

    def rounds(self):
        return of_type("round", self.call("status"))

    def line(self, message, number, step=""):
        """The pattern for a line of a log."""
        return f"{message} campaign={self.name} round={number} step={step}"

    def run_through(self, last):
        """Runs until this round has ended or the campaign halts. Returns all rounds."""
        sites = self.consortium.sites
        while (summary := self.call("status")[0])["round"] < last and summary["state"] == "paused":
            # The round cannot end while the sites are stopped, so the pause comes in time.
            for site in sites:
                site.pause()
            self.call("resume")
            self.call("pause")
            for site in sites:
                site.resume()
            self.wait_for_round(summary["round"] + 1)
        return self.rounds()

    def wait_for_round(self, number):
        """Waits until it is done, has failed or is rolled back."""
        self.consortium.coordinator.wait_for_line(self.line("step saved", number, "[dfr]"))

    def export(self, stage="clean"):
        out = self.consortium.folder / f"{self.name}-{stage}"
        shutil.rmtree(out, ignore_errors=True)
        self.call("export", "--out", out, "--stage", stage, *self._parent)
        return out / "model.safetensors"

    def end(self):
        self.call("stop")
        for site in self.consortium.sites:
            site.call("federation", "leave")
