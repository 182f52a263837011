"""Drop-outs, wrong shares and malicious coordinators."""

import numpy as np

from secagg_primitives import (
    SUITE,
    Dice,
    Refusal,
    counted_text,
    encode,
    join,
    kem_pair,
    mask,
    needed_seeds,
    order_bytes,
    roster_bytes,
    sha256,
    shares_info,
    threshold,
)
from secagg_roles import (
    Coordinator,
    Participant,
    close,
    make_participants,
    make_order,
    participant_index,
    plain_mean,
    round_of,
    start,
    trained,
)


def refused(name, action):
    try:
        action()
    except Refusal as refusal:
        assert refusal.name == name, f"expected {name}, got {refusal.name}"
        return
    raise AssertionError(f"expected {name}, but the call succeeded")


def case(text, result=""):
    print(f"ok   {text}{result}")


def fresh(count=5, parameters=50):
    order = make_order(count, parameters)
    return order, trained(make_participants(count), order), Coordinator(order)


def drop_outs():
    for count in (3, 5, 10):
        case(f"{count} participants, no drop-out", f": largest error {round_of(count):.1e}")
    round_of(5, restarts=True)
    case("5 participants: participants and coordinator restart before and after each upload")
    # At least two thirds of the participants must remain, and at least three.
    for count in (3, 5, 10):
        spare = count - max(3, threshold(count))
        for late in range(spare + 1):
            for silent in range(count - late - threshold(count) + 1):
                round_of(count, late=range(late), silent=range(late, late + silent))
        refused("TooFewParticipants", lambda: round_of(count, late=range(spare + 1)))
        refused("TooFewAgree", lambda: round_of(count, silent=range(count - threshold(count) + 1)))
        case(
            f"{count} participants: tolerated drop-outs: {spare} before the upload, "
            f"{count - threshold(count)} after it; one more is refused"
        )

    # A participant drops out between join and share. No update was sent, so the others start a
    # new session.
    order, participants, coordinator = fresh()
    session = coordinator.begin()
    roster = coordinator.close_roster(
        [(m.name, m.key.public, *m.join(session)) for m in participants]
    )
    for participant in participants[1:]:
        coordinator.take_shares(participant_index(participant, roster), *participant.share(roster))
    refused("MissingShares", lambda: coordinator.letters_to(2))
    start(participants[1:], coordinator)
    for participant in participants[1:]:
        coordinator.take_upload(
            participant.disk["me"],
            participant.upload(coordinator.letters_to(participant.disk["me"])),
        )
    mean, _ = close(participants[1:], coordinator)
    assert np.abs(mean - plain_mean(participants[1:])[0]).max() < 1e-6
    case("drop-out before share: the others start a new session with the same updates")


def repeated_and_late_uploads():
    _, participants, coordinator = fresh()
    start(participants, coordinator)
    uploads = {u: m.upload(coordinator.letters_to(u)) for u, m in enumerate(participants, 1)}
    for u in (1, 2, 2, 3, 4):
        coordinator.take_upload(u, uploads[u])
        coordinator.restart()
    refused("OtherUpload", lambda: coordinator.take_upload(2, uploads[3]))
    coordinator.close_uploads()
    refused("TooLate", lambda: coordinator.take_upload(5, uploads[5]))
    coordinator.take_upload(4, uploads[4])
    mean, _ = close(participants, coordinator)
    assert np.abs(mean - plain_mean(participants[:4])[0]).max() < 1e-6
    case("C2: a repeated upload is added once, another one is refused")
    case("C3: an upload after the counted set is refused")


def wrong_shares():
    _, participants, coordinator = fresh(10)
    start(participants, coordinator)
    for participant in participants:
        coordinator.take_upload(
            participant.disk["me"],
            participant.upload(coordinator.letters_to(participant.disk["me"])),
        )
    counted = coordinator.close_uploads()
    signatures = {m.disk["me"]: m.agree(counted) for m in participants}
    opened = {m.disk["me"]: m.open(signatures) for m in participants}
    opened[2] = opened[5] = opened[6] = [bytes(32)] * len(opened[2])
    mean, _ = coordinator.finish(opened)
    assert (
        coordinator.liars == {2, 5, 6} and np.abs(mean - plain_mean(participants)[0]).max() < 1e-6
    )
    opened[3] = opened[2]
    refused("TooFewShares", lambda: coordinator.finish(opened))
    case("wrong shares: three participants of ten are named; with four, the round fails")


def false_rosters():
    order, participants, coordinator = fresh()
    session = coordinator.begin()
    joined = [(m.name, m.key.public, *m.join(session)) for m in participants]
    digest = sha256(order_bytes(order))

    def fake(name):
        participant = Participant(name, Dice(name.decode()))
        participant.train(order, np.zeros(50, np.float32), [1] * order["statistics"])
        return participant.name, participant.key.public, *participant.join(session)

    refused(
        "UnknownParticipant",
        lambda: participants[0].share(
            roster_bytes(digest, session, [joined[0], fake(b"mo-98"), fake(b"mo-99")])
        ),
    )
    refused(
        "UnknownParticipant",
        lambda: participants[0].share(
            roster_bytes(digest, session, [joined[0], fake(b"mo-02"), fake(b"mo-03")])
        ),
    )
    case("attack: one real participant among made-up ones, or among known names with other keys")

    refused(
        "TooFewParticipants",
        lambda: participants[0].share(roster_bytes(digest, session, joined[:2])),
    )
    case("attack: a sum of two participants")

    twisted = [joined[0], joined[1][:2] + (kem_pair(bytes(32))[1],) + joined[1][3:]] + joined[2:]
    refused("BadSignature", lambda: participants[0].share(roster_bytes(digest, session, twisted)))
    case("attack: a replaced KEM key of a participant")

    # One participant gets another model, so that its part of the sum stands out.
    # Its signature is then for another order.
    other = dict(order, model_digest=sha256(b"a model that tells"))
    victim = trained([participants[0]], other, "victim")[0]
    entry = (victim.name, victim.key.public, *victim.join(session))
    refused(
        "BadSignature",
        lambda: participants[1].share(roster_bytes(digest, session, [entry] + joined[1:])),
    )
    refused("OtherOrder", lambda: victim.share(roster_bytes(digest, session, [entry] + joined[1:])))
    case("attack: another model for one participant")


def split_views():
    # Two rosters in one session. The signature of a letter is for one roster only.
    order, participants, coordinator = fresh()
    session = coordinator.begin()
    joined = [(m.name, m.key.public, *m.join(session)) for m in participants]
    digest = sha256(order_bytes(order))
    all_five, four = (roster_bytes(digest, session, part) for part in (joined, joined[:4]))
    given = {
        1: participants[0].share(all_five),
        **{m + 1: participants[m].share(four) for m in (1, 2, 3)},
    }
    fifth = participants[4].share(all_five)
    refused(
        "BadSignature",
        lambda: participants[0].upload(
            {2: given[2][1][1], 3: given[3][1][1], 4: given[4][1][1], 5: fifth[1][1]}
        ),
    )
    case("attack: two rosters in one session")

    # All participants have uploaded. The coordinator tries to unmask the sum of fewer participants.
    order, participants, coordinator = fresh()
    start(participants, coordinator)
    uploads = {}
    for participant in participants:
        me = participant.disk["me"]
        uploads[me] = participant.upload(coordinator.letters_to(me))
        coordinator.take_upload(me, uploads[me])
    refused("TooFewParticipants", lambda: participants[0].agree(0b00001))
    refused("TooFewParticipants", lambda: participants[0].agree(0b00111))
    case(
        "attack: unmask the upload of one participant, or the sum of three of five, as if "
        "the others had dropped out"
    )
    first, second = 0b01111, 0b11110
    a = {m.disk["me"]: m.agree(first) for m in participants[:3]}
    b = {m.disk["me"]: m.agree(second) for m in participants[3:]}
    refused("OtherSet", lambda: participants[0].agree(second))
    refused("TooFewAgree", lambda: participants[0].open(a))
    refused("BadSignature", lambda: participants[0].open(a | b))
    case("attack: two counted sets that differ by one participant")
    refused("UpdateSpent", lambda: participants[0].join(2))
    case("attack: the same update in a second session with fewer participants")


def collusion():
    # Colluding participants sign every set and give all their shares to the coordinator.
    # Of four participants, one that colludes is not enough to unmask a single update; two are.
    for helpers in (1, 2):
        order, participants, coordinator = fresh(4)
        start(participants, coordinator)
        roster, bad, kept, own = (
            sha256(participants[0].disk["roster"]),
            participants[4 - helpers :],
            {},
            {},
        )
        victim = participants[0].disk["values"]
        for participant in participants:
            letters = coordinator.letters_to(participant.disk["me"])
            if participant in bad:  # keeps the seed that it shares with participant 1
                key, info = (
                    kem_pair(participant.disk["kem_seed"])[0],
                    shares_info(roster, 1, participant.disk["me"]),
                )
                own[1, participant.disk["me"]] = SUITE.decrypt(letters[1][1][:-64], key, info=info)[
                    :32
                ]
            kept[participant.disk["me"]] = np.frombuffer(participant.upload(letters), "<u4")
        everybody, without_two = 0b1111, 0b1101
        known = {}

        def ask(participant, counted):
            signed = {b.disk["me"]: b.key.sign(counted_text(roster, counted)) for b in bad}
            signed[participant.disk["me"]] = participant.agree(counted)
            for pair, share in zip(needed_seeds(counted, 4), participant.open(signed)):
                known.setdefault(pair, {})[participant.disk["me"]] = share

        def attack():
            ask(participants[0], everybody)
            ask(participants[1], without_two)
            for b in bad:
                for pair, share in b.disk["shares"].items():
                    known.setdefault(pair, {})[b.disk["me"]] = share
            seeds = own | {pair: join(known[pair]) for pair in ((1, 1), (1, 2))}
            return kept[1] - sum(mask(seed, len(kept[1])) for seed in seeds.values())

        if helpers == 1:
            refused("TooFewAgree", attack)
        else:
            assert (attack() == victim).all()
    case(
        "collusion: one of four participants reveals nothing; two reveal the first "
        "participant's update, bit by bit"
    )


def leaks():
    # Reason for UpdateSpent: if a restarted session could use the same updates,
    # the difference of the two sums would be one participant's update.
    order, participants, _ = fresh(4)
    sums = [
        sum(encode(m.plain[0], m.plain[1], order)[0] for m in part)
        for part in (participants, participants[:3])
    ]
    leaked = (
        (sums[0] - sums[1]).astype(np.int32)
        * order["weight_cap"]
        / 2.0 ** order["fraction_bits"]
        / participants[3].plain[1]
    )
    assert np.abs(leaked - participants[3].plain[0]).max() < 1e-6
    case(
        "reason for UpdateSpent: the sums of four and of three participants give the "
        "fourth update, to seven digits"
    )

    # After unmasking, the coordinator can subtract a participant's own mask from its upload.
    # The masks of the pairs remain, so the rest must look random.
    order = make_order(3, 200_000)
    participants, coordinator = trained(make_participants(3), order), Coordinator(order)
    start(participants, coordinator)
    kept = {}
    for participant in participants:
        me = participant.disk["me"]
        kept[me] = np.frombuffer(participant.upload(coordinator.letters_to(me)), "<u4")
        coordinator.take_upload(me, kept[me].tobytes())
    signatures = {m.disk["me"]: m.agree(7) for m in participants}
    coordinator.disk["counted"] = 7
    opened = {m.disk["me"]: m.open(signatures) for m in participants}
    own = join({w: shares[0] for w, shares in opened.items()})
    rest = kept[1] - mask(own, len(kept[1]))
    truth = encode(participants[0].plain[0], participants[0].plain[1], order)[0].astype(np.int32)
    correlation = np.corrcoef(rest[:200_000].astype(np.int32), truth)[0, 1]
    counts = np.bincount(rest >> 24, minlength=256)
    square = float(((counts - len(rest) / 256) ** 2).sum() / (len(rest) / 256))
    assert abs(correlation) < 0.01 and 160 < square < 370
    case(
        "after unmasking, the rest of a single upload is noise (correlation "
        f"{correlation:+.4f}, chi-square {square:.0f} of 255)"
    )


def test():
    drop_outs()
    repeated_and_late_uploads()
    wrong_shares()
    false_rosters()
    split_views()
    collusion()
    leaks()
    print("all scenarios passed")
