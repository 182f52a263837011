"""A site switches to the model of a campaign, and back."""

import json
import time

import pytest

from cluster.lab.harness import DEFAULT_MODEL, ROOT, wait_for
from cluster.lab.train.federation.campaign import Campaign, short_terms
from cluster.lab.train.federation.figures import figure
from cluster.lab.train.federation.pictures import sample
from cluster.lab.train.federation.programs import of_type

IMAGES = 24


def train_successor(consortium):
    """Returns the file of a campaign's model in the code space of the default model."""
    space = json.loads((ROOT / "Models/classes.json").read_text())
    classes = {entry["pictures"][0].removeprefix("tmri/"): {"name": entry["name"], "number": number}
               for number, entry in enumerate(space["classes"])
               if entry["pictures"][0].startswith("tmri/")}
    for site in consortium.sites:
        rows = consortium.pictures.of_site(site.number, training=200, held_out=4)
        site.give([row | {"class": classes[row["class"]]["name"]} for row in rows])
    consortium.start()
    terms = short_terms("successor", {"rounds": 1, "rate": 2e-5},
                        classes=list(classes.values()), code_space=space["name"])
    campaign = Campaign(consortium, terms, parent=DEFAULT_MODEL)
    campaign.run_through(2)
    return campaign.export()


def train_anew(consortium):
    """Returns the file of a model in a new code space. Its codes match no stored ones."""
    consortium.give_pictures(training=200, held_out=4)
    consortium.start()
    terms = short_terms("anew", {"rounds": 1}, code_space="anew-1")
    campaign = Campaign(consortium, terms)
    campaign.run_through(2)
    consortium.key_control.restart_with("code_spaces", ["radiology-1", terms["code_space"]])
    return campaign.export()


def use(consortium, name, model, stored):
    def backlogs():
        """Those of the owner and of the user."""
        lines = consortium.call("status", check=False)
        return [line["files_to_recode"] for line in lines if "files_to_recode" in line]

    def finds(file, *options):
        lines = consortium.call("query", file["path"], "-k", IMAGES, *options)
        own = [line for line in lines if line.get("file_id") == file["file_id"]]
        return bool(own) and (own[0]["distance"] == 0 if options else own[0]["rank"] == 1)

    began = time.monotonic()
    for node, expected in ((consortium.user, [0, IMAGES]), (consortium.sites[0].owner, [0, 0])):
        node.restart_with("model", str(model))
        wait_for(f"{expected} images to re-code", backlogs, until=expected.__eq__, pause=0.5)
    figure(f"{name}: seconds until all images have its codes", time.monotonic() - began)
    assert figure("  pictures that find themselves first", sum(map(finds, stored))) == IMAGES
    assert figure("  pictures that are stored with their own code",
                  sum(finds(file, "--by-code") for file in stored)) == IMAGES


@pytest.mark.parametrize("train", [train_successor, train_anew])
def test_a_site_can_switch_to_the_model_of_a_campaign_and_back(consortium, train):
    trained = train(consortium)
    site, pictures = consortium.sites[0], consortium.pictures
    measured = site.call("federation", "measure", DEFAULT_MODEL, trained)
    figure("held-out mAP@100 of both models", [one["map_at_100"] for one in measured])
    paths = [pictures.folder / row["path"] for row in sample(pictures.test, IMAGES)]
    stored = of_type("file", site.call("upload", *paths))
    use(consortium, "the campaign's model", trained, stored)
    use(consortium, "the first model", DEFAULT_MODEL, stored)
