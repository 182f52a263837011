"""Runs one campaign without faults and one with them, and compares the digests of the rounds."""

import os
import signal

from cluster.lab.harness import wait_for
from cluster.lab.train.federation.campaign import Campaign, short_terms
from cluster.lab.train.federation.consortium import cpu_seconds
from cluster.lab.train.federation.figures import figure

STEPS = ("ordered", "training", "joining", "sharing", "uploading", "agreeing", "opening")
# Participants retry at least every 5 s, so a restart of the coordinator does not exceed this.
UPLOAD_SECONDS = 20


def terms(name):
    return short_terms(name, {"local_steps": 12}, upload_seconds=UPLOAD_SECONDS)


def reference(consortium):
    """Four rounds. The last site leaves in the fourth, before it has an update."""
    campaign, site = Campaign(consortium, terms("calm")), consortium.sites[-1]
    campaign.run_through(3)
    os.kill(site.trainer(), signal.SIGSTOP)
    campaign.call("resume")
    campaign.call("pause")
    site.call("federation", "leave")
    campaign.wait_for_round(4)
    rounds = campaign.rounds()
    campaign.end()
    return rounds


def kill_coordinator(campaign, coordinator):
    """Round 2. The order of round 1 would interrupt the officer's command."""
    lines = [campaign.line("campaign step saved", 2, step) for step in STEPS]
    coordinator.freeze_at(lines[0])
    campaign.call("resume")
    for place, step in enumerate(STEPS):
        coordinator.wait_until_frozen()
        if step != STEPS[-1]:
            coordinator.freeze_at(lines[place + 1])
        assert figure(f"coordinator killed at {step}: resumes at", coordinator.crash()) == (2, step)


def kill_participant(campaign, site):
    """Round 3. The site is frozen just before it trains."""
    site.wait_until_frozen()
    site.freeze_at(campaign.line("upload accepted", 3))
    trainer = site.trainer()
    before = cpu_seconds(trainer)
    site.thaw()
    wait_for("the trainer to work", lambda: cpu_seconds(trainer) > before + 0.12, pause=0.005)
    assert figure("participant killed while it trains: resumes at", site.crash()) == (3, "ordered")
    site.wait_until_frozen()
    assert figure("participant killed after its upload: resumes at",
                  site.crash()) == (3, "uploaded")


def test_faults_do_not_change_the_models_of_a_campaign(consortium):
    consortium.give_pictures(training=200, held_out=8)
    consortium.start()
    expected = reference(consortium)
    campaign = Campaign(consortium, terms("faults"))
    killed, late = consortium.sites[1], consortium.sites[-1]
    killed.freeze_at(campaign.line("training begins", 3))
    # The masks that it shares with the others are then in the sum, but its upload has not left.
    late.freeze_at(campaign.line("participant step saved", 4, "uploaded"))
    kill_coordinator(campaign, consortium.coordinator)
    kill_participant(campaign, killed)
    late.wait_until_frozen()
    campaign.wait_for_round(4)
    late.thaw()
    campaign.wait_for_round(5)
    rounds = campaign.rounds()
    assert figure("participants counted in rounds 1 to 5",
                  [len(one["counted"]) for one in rounds[:5]]) == [5, 5, 5, 4, 5]
    assert figure("different models after rounds 1 to 4",
                  len({one["digest"] for one in expected})) == 4
    names = ("no fault", "coordinator killed", "participant killed",
             "participant past the deadline")
    for name, one, calm in zip(names, rounds, expected):
        assert figure(f"digest of round {one['round']} ({name})",
                      one["digest"][:16]) == calm["digest"][:16]
