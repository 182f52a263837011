import Base

/// Computes a participant's answer to one request.
struct ParticipantTurn {
  /// The participant's next state, or nil if it stays as it is, and the action to perform.
  typealias Answer = (next: SumParticipant.State?, action: SumParticipant.Action)

  let state: SumParticipant.State
  let order: Order
  let request: SumMessage
  let context: SumParticipant.Context

  /// Returns the answer, or nil if the participant has nothing to say: it still trains, has passed
  /// this step, or holds no shares.
  func answer() throws(FederationError) -> Answer? {
    if request.kind == .join && request.session > session { return try join() }
    try require(
      request.session == session, .staleSession,
      "the request is for session \(request.session), the participant is in session \(session)")
    switch (request.kind, state) {
    case (.join, .joined(let joined)): return (nil, send(joined.answer))
    case (.upload, .joined(let joined)) where order.mode == .plain:
      return (nil, send(joined.vector.bytes))
    case (.share, .joined(let joined)) where order.mode == .secure: return try share(joined)
    case (.share, .shared(_, let shared)):
      try require(request.body == shared.roster.bytes[...], .badRoster, "a second roster arrived")
      return (nil, send(shared.answer))
    case (.upload, .shared(let joined, let shared)): return try upload(joined, shared)
    case (.upload, .uploaded(_, _, let masked)): return (nil, send(masked))
    case (.agree, .uploaded(let roster, let shares, _)),
      (.agree, .agreed(let roster, let shares, _, _)),
      (.open, .uploaded(let roster, let shares, _)), (.open, .agreed(let roster, let shares, _, _)):
      return try agreeOrOpen(roster, shares)
    case (.refuse, _), (_, .joined):
      throw FederationError(.wrongStage, "the request \(request.kind) is out of order")
    default: return nil
    }
  }

  private var session: Int {
    switch state {
    case .idle, .ordered, .trained: 0
    case .joined(let joined), .shared(let joined, _): joined.session
    case .uploaded(let roster, _, _), .agreed(let roster, _, _, _): roster.session
    }
  }

  private func send(_ body: [UInt8], as kind: SumMessage.Kind? = nil) -> SumParticipant.Action {
    let kind = kind ?? request.kind
    let bytes = SumMessage.bytes(kind, order: order, session: request.session, body: body)
    return kind == .upload ? .upload(bytes) : .send(bytes)
  }

  private func join() throws(FederationError) -> Answer? {
    let vector: WipedBytes
    switch state {
    case .idle, .ordered: return nil
    case .trained(let trained): vector = trained
    case .joined(let joined), .shared(let joined, _): vector = joined.vector
    case .uploaded, .agreed:
      // Invariant M1: an update goes into one session only, because the difference of two sums
      // would reveal it.
      throw FederationError(.updateSpent, "the update was uploaded in session \(session)")
    }
    let kemSeed = WipedBytes(context.entropy.bytes(SumLength.seed))
    let kemKey = try context.cryptography.kemKey(seed: kemSeed.bytes)
    let signature = try context.sign(
      Roster.joinText(order: order, session: request.session, name: context.name, kemKey: kemKey))
    let joined = SumParticipant.Joined(
      vector: vector, session: request.session, kemSeed: kemSeed, answer: kemKey + signature)
    return (.joined(joined), send(joined.answer))
  }

  private func share(_ joined: SumParticipant.Joined) throws(FederationError) -> Answer {
    let roster = try Roster(bytes: Array(request.body), order: order)
    try require(roster.session == session, .staleSession, "the roster is for another session")
    let own = try roster.number(of: context.name)
    let nodeKey = try context.cryptography.nodeKey(of: context.nodeSecret)
    try require(
      roster[own].nodeKey == nodeKey && joined.answer.starts(with: roster[own].kemKey),
      .notInRoster, "the roster has other keys for \(context.name)")
    for entry in roster.entries {
      // Invariant M5: refuse participants that this site has not accepted.
      try require(
        entry.name == context.name || context.consent.participants[entry.name] == entry.nodeKey,
        .unknownParticipant, "this site has not accepted \(entry.name) with this key")
      try entry.checkSignature(order: order, session: session, context.cryptography)
    }
    let (dealing, seeds, shares) = try Dealing.deal(as: own, roster: roster, context)
    let shared = SumParticipant.Shared(
      roster: roster, seeds: seeds, shares: shares, answer: dealing.bytes)
    return (.shared(joined, shared), send(shared.answer))
  }

  private func upload(
    _ joined: SumParticipant.Joined, _ shared: SumParticipant.Shared
  ) throws(FederationError) -> Answer {
    let roster = shared.roster
    let own = try roster.number(of: context.name)
    let seedCount = roster.count - own + 1
    try require(
      shared.seeds.bytes.count == SumLength.seed * seedCount, .badState,
      "the saved state belongs to another participant")
    var masks = (0..<seedCount).map { Mask(seed: shared.seeds[$0], isNegative: false) }
    var shares: [WipedBytes] = []
    var reader = Reader(Array(request.body))
    for dealer in roster.numbers {
      if dealer == own {
        shares.append(shared.shares)
        continue
      }
      try require(reader.remaining > 0, .missingShares, "no shares from \(roster[dealer].name)")
      let route = Dealing.Route(roster, from: dealer, to: own)
      let delivery = try Dealing.Delivery(&reader, route)
      try delivery.checkSignature(route, context.cryptography)
      guard let opened = delivery.open(route, kemSeed: joined.kemSeed, context.cryptography) else {
        return (nil, send([UInt8(dealer)], as: .refuse))
      }
      if let seed = opened.seed { masks.append(Mask(seed: seed, isNegative: true)) }
      shares += opened.shares
    }
    try reader.finish()
    precondition(
      masks.count == roster.count, "\(masks.count) masks for \(roster.count) participants")
    var masked = joined.vector.bytes
    masked.add(masks: masks)
    return (.uploaded(roster, shares: .joined(shares), masked: masked), send(masked))
  }

  /// Answers the requests `agree` and `open`. `open` repeats the counted set, because the
  /// coordinator waits for only t signatures.
  private func agreeOrOpen(
    _ roster: Roster, _ shares: WipedBytes
  ) throws(FederationError) -> Answer {
    var reader = Reader(Array(request.body))
    let counted = try reader.participants(of: roster)
    let quorum = order.quorum(of: roster.count)
    try require(
      counted.count >= quorum, .tooFewParticipants, "\(counted.count) are counted, \(quorum) needed"
    )
    var next: SumParticipant.State?
    let signature: [UInt8]
    if case .agreed(_, _, let signed, let saved) = state {
      // Invariant M2: sign only one counted set for each roster.
      try require(counted == signed, .otherSet, "the participant has signed another counted set")
      signature = saved
    } else {
      signature = try context.sign(roster.countedText(counted))
      next = .agreed(roster, shares: shares, counted: counted, signature: signature)
    }
    if request.kind == .agree {
      try reader.finish()
      return (next, send(signature))
    }
    let signatures = try reader.table(of: roster, length: SumLength.signature)
    try reader.finish()
    try require(
      signatures.count >= roster.threshold, .tooFewAgree,
      "\(signatures.count) participants agree, \(roster.threshold) needed")
    for (participant, signature) in signatures {
      try roster.checkAgreement(signature, of: participant, to: counted, context.cryptography)
    }
    // Invariant M3: give only the shares that this counted set needs.
    let given = roster.pairs.enumerated().filter { counted.needs($0.element) }
    return (next, send(given.flatMap { shares.bytes.part($0.offset, of: SumLength.seed) }))
  }
}
