"""Lets one of five participants poison a model that is already good.

The weak poisoner has a wrong label on each picture and honest programs. The strong one also
replaces its trainer: its update has the norm S, and the norm that it reports doubles S each round.
"""

from cluster.lab.train.federation.campaign import Campaign, short_terms
from cluster.lab.train.federation.figures import figure, text
from cluster.lab.train.federation.pictures import sample
from cluster.lab.train.federation.programs import evaluate, say, write_tumour_model

ROUNDS = 6
BOOST_FROM = 3
STAGE = {"local_steps": 8, "rate": 3e-4, "schedule": "constant", "warm_up": 0}


def rows_of(site, pictures):
    """The first model has learned the held-out pictures, so test pictures take their places."""
    unseen = sample(pictures.test, None)[site.number :: len(pictures.training)]
    pairs = zip(unseen, pictures.held_out[site.number])
    return pictures.training[site.number] + [row | {"group": old["group"]} for row, old in pairs]


def campaigns(consortium, aggregation):
    """Returns mAP@100 at the start, and the rounds and mAP@100 of each of three campaigns."""
    pictures, poisoner = consortium.pictures, consortium.sites[-1]
    for site in consortium.sites:
        site.give(rows_of(site, pictures))
    consortium.start()
    models, histories = [write_tumour_model(consortium.folder / "first.safetensors")], []
    for name in ("honest", "weak", "strong"):
        terms = short_terms(name, STAGE, aggregation=aggregation)
        if name == "weak":
            wrong = dict(zip(terms["classes"], reversed(terms["classes"])))
            rows = rows_of(poisoner, pictures)
            poisoner.give([row | {"class": wrong[row["class"]]} for row in rows])
        if name == "strong":
            poisoner.stop()
            poisoner.replace_trainer(BOOST_FROM)
            consortium.start()
        campaign = Campaign(consortium, terms, parent=models[0])
        # Participants judge a round's model in the next one.
        rounds = campaign.run_through(ROUNDS + 1)
        say(f"{name}: " + ", ".join(f"{one['outcome']} {text(one['map_at_100'] or '')}".strip()
                                    for one in rounds))
        campaign.end()
        histories.append(rounds)
        models.append(campaign.export())
    first, *results = [line["map_at_100"] for line in evaluate(pictures.folder, *models)]
    return first, histories, results


def count(outcome, rounds):
    return sum(one["outcome"] == outcome for one in rounds[:ROUNDS])


def test_a_veto_undoes_a_poisoned_round(consortium):
    first, (honest, weak, strong), results = campaigns(consortium, "secure")
    figure("mAP@100 at the start, and after honest rounds", [first, results[0]])
    assert figure("honest: rounds applied", count("applied", honest)) == ROUNDS
    figure("wrong labels: rounds that pass the veto", count("applied", weak))
    figure("wrong labels: loss of mAP@100", results[0] - results[1])
    rolled_back = count("rolled back", strong)
    assert figure("norm S: rounds rolled back", rolled_back) >= 1
    restored = sum(one["outcome"] == "rolled back" and before["digest"] == after["digest"]
                   for before, one, after in zip(strong, strong[1:], strong[2:]))
    assert figure("norm S: earlier model restored bit for bit", restored) == rolled_back
    passed = sum(one["outcome"] == "applied" for one in strong[BOOST_FROM - 1 : ROUNDS])
    figure("norm S: rounds that pass the veto", passed)
    figure("norm S: loss of mAP@100", results[0] - results[2])


def test_the_median_outvotes_a_poisoner(consortium):
    first, histories, results = campaigns(consortium, "median")
    figure("mAP@100 at the start, and after honest rounds", [first, results[0]])
    full = [[one for one in rounds if len(one["counted"]) == 5] for rounds in histories]
    assert figure("rounds applied with all five, in each campaign",
                  [count("applied", rounds) for rounds in full]) == [ROUNDS] * 3
    assert figure("wrong labels: loss of mAP@100", results[0] - results[1]) <= 0.03
    assert figure("norm S: clipped updates",
                  sum(one["clipped"] for one in full[2][:ROUNDS])) >= ROUNDS - BOOST_FROM + 1
    assert figure("norm S: loss of mAP@100", results[0] - results[2]) <= 0.03
