"""Retrieval scores of a network, with and without attack, as in `sfmedir-lab model eval`."""

import torch

from cluster.lab.eval.peers import training

CUTS = (1, 5, 10, 20, 50, 100, 200, 500, 1000)
# The product takes 100 steps of 1/255. That would cost more than the training.
ATTACK = {"steps": 20, "step_size": 2, "radius": 8}
# The factor in tanh(alpha f) for each tenth of the attack.
ALPHAS = (0.1,) * 5 + (0.2, 0.3, 0.5, 0.7, 1)
BATCH = 32
SEED = 5


def evaluate(network, database, queries, attacked_queries=None):
    """Returns the scores of normal queries, and of queries that an attack moves to another class.

    `attacked_queries` limits the attack to a sample. All networks get the same sample and goals."""
    torch.manual_seed(SEED)
    classes = int(database.labels.max()) + 1
    goals = (queries.labels + torch.randint(1, classes, queries.labels.shape)) % classes
    sample = torch.randperm(len(goals))[:attacked_queries]
    stored = codes_of(network, database.pixels)
    members = [database.labels == label for label in range(classes)]
    mainstays = _signs(torch.stack([stored[m].mean(0) - stored[~m].mean(0) for m in members]))
    moved = [
        _towards(network, queries.pixels[batch], mainstays[goals[batch]])
        for batch in sample.split(BATCH)
    ]

    def found(pixels, labels):
        return scores(codes_of(network, pixels), labels, stored, database.labels)

    return {
        "normal": found(queries.pixels, queries.labels),
        "attacked": found(torch.cat(moved), queries.labels[sample]),
    }


def codes_of(network, pixels):
    """Returns [n, bits] with values -1 and 1."""
    network.eval()
    with torch.no_grad():
        return _signs(torch.cat([network(batch) for batch in pixels.split(BATCH)]))


def scores(codes, labels, stored, stored_labels):
    """Returns mAP (Eq. 15, divided by the hits), its standard error, and P for each of CUTS.

    `curve` has recall and precision along the whole ranking. Equal distances are in random order,
    which differs between queries, so that one lucky order does not favour a network."""
    ties = torch.rand(len(codes), len(stored), generator=torch.Generator().manual_seed(SEED))
    relevant = stored_labels[(ties - codes @ stored.T).argsort(1)] == labels[:, None]
    hits = relevant.cumsum(1)
    precision = hits / torch.arange(1, len(stored) + 1)
    recall = hits / hits[:, -1:].clamp(min=1)
    average = (precision * relevant).cumsum(1) / hits.clamp(min=1)
    places = torch.linspace(0, len(stored) - 1, 41).long()

    def at_cuts(values):
        return {str(k): round(values[k - 1].item(), 4) for k in CUTS if k <= len(stored)}

    return {
        "queries": len(codes),
        "map": at_cuts(average.mean(0)),
        "error": at_cuts(average.std(0) / len(codes) ** 0.5),
        "precision": at_cuts(precision.mean(0)),
        "curve": [
            [round(value, 3) for value in axis.mean(0)[places].tolist()]
            for axis in (recall, precision)
        ],
    }


def _signs(values):
    return torch.where(values >= 0, 1.0, -1.0)


def _towards(network, pictures, codes):
    def objective(outputs, step):
        alpha = ALPHAS[step * len(ALPHAS) // ATTACK["steps"]]
        agreement = ((alpha * outputs).tanh() * codes).clamp(max=0.5)
        return ((2 - agreement) * agreement).sum()

    return training.attack(network, pictures, objective, **ATTACK)
