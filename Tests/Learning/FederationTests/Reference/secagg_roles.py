"""A participant, the coordinator, and helpers that run a round."""

import pickle

import numpy as np
from cryptography.exceptions import InvalidTag

from secagg_primitives import (
    MAXIMUM_PARTICIPANTS,
    STATISTICS,
    SUITE,
    Dice,
    NodeKey,
    Refusal,
    check_signature,
    commitment,
    counted_text,
    decode,
    demand,
    encode,
    fraction_bits,
    is_in,
    join,
    join_text,
    kem_pair,
    kem_public,
    mask,
    needed_seeds,
    order_bytes,
    read_order,
    read_roster,
    roster_bytes,
    sha256,
    share_digest,
    shares_info,
    split,
    threshold,
)


class Participant:
    """A participant: an owner's daemon. Each method is one step of a round.

    Invariant: `disk` is written before the answer leaves.
    """

    def __init__(self, name, dice, known=None):
        self.name, self.dice = name, dice
        self.key = NodeKey(dice)
        # Accepted node keys by name. People at this site have compared them with the other sites.
        self.known = known if known is not None else {}
        self.disk = {"stage": "idle"}

    def restart(self):
        self.disk = pickle.loads(pickle.dumps(self.disk))

    def train(self, order, update, statistics):
        """Stores the trained update. `statistics`: integers below 2^26 that are summed with
        the update."""
        order_data = order_bytes(order)
        read_order(order_data)
        values, norm, clipped = encode(update, statistics[0], order)
        statistics = list(statistics)
        statistics[2], statistics[3] = min(round(norm * 1024), (1 << 26) - 1), int(clipped)
        demand(
            all(0 <= r < 1 << 26 for r in statistics) and len(statistics) == order["statistics"],
            "BadStatistics",
        )
        demand(
            1 <= statistics[0] <= order["weight_cap"],
            "BadStatistics",
            "weight is not 1 to weight_cap",
        )
        self.disk = {
            "stage": "trained",
            "order": order_data,
            "values": np.concatenate([values, np.array(statistics, np.uint32)]),
        }

    def join(self, session):
        """Joins a session. -> KEM key, signature.

        Can be repeated with a higher session number until the masked update has been sent.
        """
        demand(self.disk["stage"] in ("trained", "joined", "shared"), "UpdateSpent")
        demand(session > self.disk.get("session", 0), "StaleSession")
        seed = self.dice.bytes(32)
        _, public = kem_pair(seed)
        self.disk = {k: self.disk[k] for k in ("order", "values")} | {
            "stage": "joined",
            "session": session,
            "kem_seed": seed,
        }
        return public, self.key.sign(
            join_text(sha256(self.disk["order"]), session, self.name, public)
        )

    def share(self, roster):
        """Checks the roster and shares the seeds. -> commitments, {receiver: (digests, letter)}."""
        demand(self.disk["stage"] == "joined", "WrongStage")
        order_digest, session, entries = read_roster(roster)
        order = read_order(self.disk["order"])
        count = len(entries)
        demand(session == self.disk["session"], "StaleSession")
        demand(order_digest == sha256(self.disk["order"]), "OtherOrder")
        demand(order["minimum_participants"] <= count <= MAXIMUM_PARTICIPANTS, "TooFewParticipants")
        # The sum cannot overflow if all participants clip to the norm bound.
        demand(
            count * order["norm_bound"] * 2.0 ** order["fraction_bits"] < 2.0**31,
            "BadOrder",
            "fraction bits",
        )
        own = kem_pair(self.disk["kem_seed"])[1]
        demand((self.name, self.key.public, own) in [entry[:3] for entry in entries], "NotInRoster")
        for name, node_key, kem_key, signature in entries:
            demand(
                name == self.name or self.known.get(name) == node_key,
                "UnknownParticipant",
                name.decode(),
            )
            check_signature(
                node_key,
                signature,
                join_text(order_digest, session, name, kem_key),
                "join by " + name.decode(),
            )
        digest = sha256(roster)
        me = [entry[0] for entry in entries].index(self.name) + 1
        seeds = {v: self.dice.bytes(32) for v in range(me, count + 1)}
        parts = {v: split(seed, threshold(count), count, self.dice) for v, seed in seeds.items()}
        letters = {}
        for w in range(1, count + 1):
            digests = b"".join(share_digest(digest, me, v, w, parts[v][w - 1]) for v in seeds)
            if w == me:
                letters[w] = digests, b""
                continue
            text = (seeds[w] if w > me else b"") + b"".join(parts[v][w - 1] for v in seeds)
            sealed = SUITE.encrypt(
                text, kem_public(entries[w - 1][2]), info=shares_info(digest, me, w)
            )
            letters[w] = (
                digests,
                sealed + self.key.sign(shares_info(digest, me, w) + sha256(sealed)),
            )
        self.disk |= {
            "stage": "shared",
            "roster": roster,
            "me": me,
            "seeds": {(me, v): seed for v, seed in seeds.items()},
            "shares": {(me, v): shares[me - 1] for v, shares in parts.items()},
        }
        return [commitment(digest, me, v, seed) for v, seed in seeds.items()], letters

    def upload(self, letters):
        """{sender: (digests, letter)} -> the masked update. A repeated call returns the same
        bytes."""
        if self.disk["stage"] == "uploaded":
            return self.disk["masked"]
        demand(self.disk["stage"] == "shared", "WrongStage")
        _, _, entries = read_roster(self.disk["roster"])
        digest, me, count = sha256(self.disk["roster"]), self.disk["me"], len(entries)
        demand(sorted(letters) == [u for u in range(1, count + 1) if u != me], "MissingShares")
        key, _ = kem_pair(self.disk["kem_seed"])
        seeds, shares = dict(self.disk["seeds"]), dict(self.disk["shares"])
        for u, (digests, letter) in letters.items():
            sealed, signature = letter[:-64], letter[-64:]
            check_signature(
                entries[u - 1][1],
                signature,
                shares_info(digest, u, me) + sha256(sealed),
                f"shares from participant {u}",
            )
            try:
                text = SUITE.decrypt(sealed, key, info=shares_info(digest, u, me))
            except InvalidTag:
                raise Refusal(
                    "BadShares", f"cannot decrypt the letter from participant {u}"
                ) from None
            demand(
                len(text) == 32 * ((u < me) + count - u + 1),
                "BadShares",
                f"wrong length from participant {u}",
            )
            if u < me:
                seeds[u, me], text = text[:32], text[32:]
            for at, v in enumerate(range(u, count + 1)):
                shares[u, v] = text[32 * at : 32 * at + 32]
                demand(
                    share_digest(digest, u, v, me, shares[u, v]) == digests[16 * at :][:16],
                    "BadShares",
                    f"wrong digest from participant {u}",
                )
        masked = self.disk["values"].copy()
        for (u, v), seed in seeds.items():
            if u == me:
                masked += mask(seed, len(masked))
            else:
                masked -= mask(seed, len(masked))
        # The update is now spent. Drop the plain values and the seeds: no later step needs them.
        self.disk = {k: self.disk[k] for k in ("order", "session", "roster", "me")} | {
            "stage": "uploaded",
            "shares": shares,
            "masked": masked.astype("<u4").tobytes(),
        }
        return self.disk["masked"]

    def agree(self, counted):
        """Signs the counted set. Only one set is signed for each roster, so only one sum can
        be unmasked."""
        demand(self.disk["stage"] == "uploaded", "WrongStage")
        _, _, entries = read_roster(self.disk["roster"])
        least = max(read_order(self.disk["order"])["minimum_participants"], threshold(len(entries)))
        demand(counted >> len(entries) == 0 and counted.bit_count() >= least, "TooFewParticipants")
        demand(self.disk.get("counted", counted) == counted, "OtherSet")
        self.disk["counted"] = counted
        return self.key.sign(counted_text(sha256(self.disk["roster"]), counted))

    def open(self, signatures):
        """{participant: signature under the counted set} -> own shares of the seeds that
        unmask the sum."""
        demand("counted" in self.disk, "WrongStage")
        _, _, entries = read_roster(self.disk["roster"])
        counted, text = (
            self.disk["counted"],
            counted_text(sha256(self.disk["roster"]), self.disk["counted"]),
        )
        demand(len(signatures) >= threshold(len(entries)), "TooFewAgree")
        for u, signature in signatures.items():
            demand(1 <= u <= len(entries), "BadSignature")
            check_signature(entries[u - 1][1], signature, text, f"counted set from participant {u}")
        return [self.disk["shares"][pair] for pair in needed_seeds(counted, len(entries))]

    def finish(self):
        """Deletes the state of this round. Call it when the next order arrives."""
        self.disk = {"stage": "idle"}


class Coordinator:
    """Sums masked updates. Holds one running sum, and no upload of a single participant."""

    def __init__(self, order):
        self.disk = {"order": order_bytes(order), "session": 0}

    def restart(self):
        self.disk = pickle.loads(pickle.dumps(self.disk))

    def begin(self):
        order = read_order(self.disk["order"])
        self.disk = {
            "order": self.disk["order"],
            "session": self.disk["session"] + 1,
            "letters": {},
            "commitments": {},
            "sum": np.zeros(order["parameters"] + order["statistics"], np.uint32),
            "uploads": {},
        }
        return self.disk["session"]

    def close_roster(self, joined):
        """`joined`: [(name, node key, KEM key, signature)]. Take the node keys from the
        connections' certificates."""
        order = read_order(self.disk["order"])
        demand(len(joined) >= order["minimum_participants"], "TooFewParticipants")
        self.disk["roster"] = roster_bytes(
            sha256(self.disk["order"]), self.disk["session"], sorted(joined)
        )
        self.disk["participants"] = len(joined)
        return self.disk["roster"]

    def take_shares(self, u, commitments, letters):
        self.disk["letters"][u], self.disk["commitments"][u] = letters, commitments

    def letters_to(self, w):
        demand(len(self.disk["letters"]) == self.disk["participants"], "MissingShares")
        return {u: letters[w] for u, letters in self.disk["letters"].items() if u != w}

    def take_upload(self, u, masked):
        demand(len(masked) == 4 * len(self.disk["sum"]), "BadLength")
        digest = sha256(masked)
        if u in self.disk["uploads"]:
            demand(self.disk["uploads"][u] == digest, "OtherUpload")
            return
        demand("counted" not in self.disk, "TooLate")
        # Invariant: the sum and the list of its participants change in one write.
        self.disk |= {
            "sum": self.disk["sum"] + np.frombuffer(masked, "<u4"),
            "uploads": self.disk["uploads"] | {u: digest},
        }

    def close_uploads(self):
        order = read_order(self.disk["order"])
        least = max(order["minimum_participants"], threshold(self.disk["participants"]))
        demand(len(self.disk["uploads"]) >= least, "TooFewParticipants")
        self.disk["counted"] = sum(1 << u - 1 for u in self.disk["uploads"])
        return self.disk["counted"]

    def finish(self, opened):
        """Unmasks the sum. {participant: shares} -> mean update, sums of the statistics."""
        need = threshold(self.disk["participants"])
        total, digest = self.disk["sum"].copy(), sha256(self.disk["roster"])
        pairs = needed_seeds(self.disk["counted"], self.disk["participants"])
        self.liars = set()
        for w, shares in opened.items():
            for (u, v), share in zip(pairs, shares, strict=True):
                announced = self.disk["letters"][u][w][0][16 * (v - u) :][:16]
                if share_digest(digest, u, v, w, share) != announced:
                    self.liars.add(w)
        honest = [w for w in opened if w not in self.liars][:need]
        demand(len(honest) == need, "TooFewShares")
        for at, (u, v) in enumerate(pairs):
            seed = join({w: opened[w][at] for w in honest})
            expected = self.disk["commitments"][u][v - u]
            demand(commitment(digest, u, v, seed) == expected, "SharesDoNotFit", f"dealer {u}")
            # The first participant of a pair added the mask, the second one subtracted it.
            if is_in(self.disk["counted"], u):
                total -= mask(seed, len(total))
            else:
                total += mask(seed, len(total))
        return decode(total, read_order(self.disk["order"]), len(self.disk["uploads"]))


def make_order(participants, parameters, classes=2, norm_bound=32.0, weight_cap=2000, number=1):
    return {
        "minimum_participants": 3,
        "fraction_bits": fraction_bits(participants, norm_bound),
        "campaign": bytes(range(16)),
        "round": number,
        "parameters": parameters,
        "statistics": STATISTICS + classes,
        "weight_cap": weight_cap,
        "norm_bound": norm_bound,
        "model_digest": sha256(b"model"),
        "terms_digest": sha256(b"terms"),
    }


def make_participants(count, label="members"):
    dice = Dice(label)
    participants = [Participant(f"mo-{i + 1:02}".encode(), dice) for i in range(count)]
    for participant in participants:
        participant.known = {other.name: other.key.public for other in participants}
    return participants


def trained(participants, order, label="updates", spread=0.01):
    """Gives each participant a random update and statistics, and returns the participants."""
    random = np.random.default_rng(int.from_bytes(sha256(label.encode())[:4], "big"))
    for i, participant in enumerate(participants):
        update = random.normal(0, spread, order["parameters"]).astype(np.float32)
        weight = 700 + 130 * i
        participant.train(
            order,
            update,
            [weight, 93, 0, 0, 10, 40000] + [weight // 2] * (order["statistics"] - STATISTICS),
        )
        participant.plain = update.astype(np.float64), weight
    return participants


def plain_mean(participants):
    weights = sum(participant.plain[1] for participant in participants)
    return sum(
        participant.plain[0] * participant.plain[1] for participant in participants
    ) / weights, weights


def start(participants, coordinator):
    """Runs the steps join and share. No part of an update leaves a participant in them."""
    session = coordinator.begin()
    roster = coordinator.close_roster(
        [(m.name, m.key.public, *m.join(session)) for m in participants]
    )
    for participant in participants:
        coordinator.take_shares(participant_index(participant, roster), *participant.share(roster))
    return roster


def participant_index(participant, roster):
    return [entry[0] for entry in read_roster(roster)[2]].index(participant.name) + 1


def close(participants, coordinator, silent=()):
    """Runs the steps agree and open with the participants that are not silent."""
    counted = coordinator.close_uploads()
    present = [m for m in participants if m not in silent]
    signatures = {m.disk["me"]: m.agree(counted) for m in present}
    return coordinator.finish({m.disk["me"]: m.open(signatures) for m in present})


def round_of(count, parameters=1000, late=(), silent=(), restarts=False):
    """Runs a round. Those in `late` drop out before the upload, those in `silent` after it."""
    order = make_order(count, parameters)
    participants, coordinator = trained(make_participants(count), order), Coordinator(order)
    start(participants, coordinator)
    for i, participant in enumerate(participants):
        if restarts:
            participant.restart(), coordinator.restart()
        if i not in late:
            coordinator.take_upload(
                participant.disk["me"],
                participant.upload(coordinator.letters_to(participant.disk["me"])),
            )
        if restarts:
            participant.restart(), coordinator.restart()
    helpers = [m for i, m in enumerate(participants) if i not in late]
    mean, statistics = close(
        helpers, coordinator, [m for i, m in enumerate(participants) if i in silent]
    )
    expected, weight = plain_mean(helpers)
    assert statistics[0] == weight and statistics[1] == 93 * len(helpers) and statistics[3] == 0, (
        statistics
    )
    error = float(np.abs(mean - expected).max())
    bound = len(helpers) * 0.5 * order["weight_cap"] / (2.0 ** order["fraction_bits"] * weight)
    assert error <= bound * 1.001, (error, bound)
    return error
