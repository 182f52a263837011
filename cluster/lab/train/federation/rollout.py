"""Activates models and rolls them back while a user queries."""

import concurrent.futures
import itertools
import json
import threading
import time

from campaign import Campaign, short_terms
from figures import at_least, at_most, exactly, figure
from peers import Failure, wait_for
from pictures import sample
from programs import DEFAULT_MODEL, ROOT, of_type, say, write_tumour_model

IMAGES_OF_SITE = 12


def train_successor(consortium):
    """Returns the versions of the default model and of a campaign's model in its code space."""
    space = json.loads((ROOT / "Models/classes.json").read_text())
    classes = {entry["pictures"][0].removeprefix("tmri/"): {"name": entry["name"], "number": number}
               for number, entry in enumerate(space["classes"])
               if entry["pictures"][0].startswith("tmri/")}
    for site in consortium.sites:
        rows = consortium.pictures.of_site(site.number, training=200, held_out=4)
        site.give([row | {"class": classes[row["class"]]["name"]} for row in rows])
    consortium.start()
    first = consortium.publish(DEFAULT_MODEL)
    terms = short_terms("successor", {"rounds": 1, "rate": 2e-5}, begins_with=first,
                        classes=list(classes.values()), code_space=space["name"])
    campaign = Campaign(consortium, terms)
    campaign.run_through(2)
    return first, consortium.publish(campaign.export())


def query(consortium, stored, options, is_over):
    """Returns for each query whether it has found its own picture, without any problem."""
    outcomes = []
    for file in itertools.cycle(stored):
        try:
            lines = consortium.call("query", file["path"], "-k", len(stored), *options)
            if lines[-1]["problems"] or all(one.get("image_id") != file["image_id"]
                                            for one in lines):
                raise Failure(lines[-1])
            outcomes.append(True)
        except Failure as error:
            say(f"a query has failed: {error}")
            outcomes.append(False)
        if is_over.is_set():
            return outcomes


def switch(consortium, name, words, version):
    def followers():
        daemons = of_type("daemon", consortium.call("model", "status"))
        return [daemon for daemon in daemons if daemon.get("version") == version]

    owners, began = len(consortium.sites), time.monotonic()
    consortium.call("model", *words)
    wait_for("all daemons to follow", lambda: len(followers()) == owners + 1)
    yield at_most(f"{name}: seconds until all follow", time.monotonic() - began, 60)
    wait_for("the new codes",
             lambda: sum(one.get("images_to_recode") == 0 for one in followers()) == owners, 0.5)
    yield figure("  until all images have its codes", time.monotonic() - began)


def rollout(consortium):
    """'model activate' and 'model rollback' under queries"""
    first, successor = train_successor(consortium)
    other = consortium.publish(write_tumour_model(consortium.folder / "other.safetensors"))
    pictures, sites = consortium.pictures, consortium.sites
    paths = [pictures.folder / row["path"]
             for row in sample(pictures.test, IMAGES_OF_SITE * len(sites))]
    stored = [of_type("file", site.call("upload", *paths[site.number :: len(sites)]))
              for site in sites]
    for version in (successor, other):
        for site in sites:
            site.call("model", "accept", version, "--yes")
    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            users = [pool.submit(query, consortium, stored[0], options, is_over)
                     for options in ([], ["--by-code"])]
            for name, version in (("same code space", successor), ("other code space", other)):
                words = ["activate", version, "--drop-classes"]
                yield from switch(consortium, f"activate, {name}", words, version)
                yield from switch(consortium, f"rollback, {name}", ["rollback"], first)
        finally:
            is_over.set()
    outcomes = [outcome for user in users for outcome in user.result()]
    yield at_least("queries meanwhile", len(outcomes), 8)
    yield exactly("queries that failed or missed their picture", outcomes.count(False), 0)
