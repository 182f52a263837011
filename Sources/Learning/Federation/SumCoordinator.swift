import Base
import Messages
import Shadows

/// The coordinator's side of one session of the secure sum, from the roster to the result.
///
/// C1 to C4 are the invariants of docs/design/federation.md. Tables are keyed by participant
/// number.
struct SumCoordinator: Sendable {
  enum Event {
    case message(from: String, SumMessage)
    /// No further answer will come in this phase.
    case close
  }

  enum Action {
    case save
    case fault(Fault)
    /// Begin the next session with these participants. No update has left a participant.
    case restart([String])
    case end(Round.Outcome)
  }

  let order: Order
  let roster: Roster
  /// The phase, from `sharing` to `opening`. Each phase fills one table, and later phases only read
  /// it.
  private(set) var phase = Round.Phase.sharing
  private var dealings: [Int: Dealing] = [:]
  /// The SHA-256 of each upload. Invariant: `sum` contains exactly these uploads (C1).
  private var uploads: [Int: [UInt8]] = [:]
  /// The sum of the masked uploads; empty before the first one.
  private var sum: [UInt8] = []
  private var signatures: [Int: [UInt8]] = [:]
  /// The shares that each participant has opened. Invariant: all have the digests that their
  /// dealers announced.
  private var openings: [Int: [UInt8]] = [:]
  /// Participants that refused a share message or gave a wrong share. They are not asked again.
  private var dismissed: Set<Int> = []

  init(order: Order, roster: Roster) {
    self.order = order
    self.roster = roster
  }

  private var counted: ParticipantSet { ParticipantSet(uploads.keys) }
  private var neededPairs: [Roster.Pair] { roster.pairs.filter(counted.needs) }

  func awaits(_ name: String) -> Bool {
    guard let participant = try? roster.number(of: name), !dismissed.contains(participant) else {
      return false
    }
    return switch phase {
    case .sharing: dealings[participant] == nil
    case .uploading: uploads[participant] == nil
    case .agreeing: signatures[participant] == nil
    default: openings[participant] == nil
    }
  }

  /// Whether the phase can close although participants are awaited.
  var hasEnough: Bool { (phase == .agreeing ? signatures : openings).count >= roster.threshold }

  func request(for name: String) -> (kind: SumMessage.Kind, body: [UInt8])? {
    guard let participant = try? roster.number(of: name) else { return nil }
    switch phase {
    case .sharing: return (.share, roster.bytes)
    case .uploading:
      let others = roster.numbers.filter { $0 != participant }.compactMap { dealings[$0] }
      return (.upload, others.flatMap { $0.deliveries[participant - 1].bytes })
    case .agreeing: return (.agree, counted.bytes)
    default:
      var body = counted.bytes
      body.append(table: signatures)
      return (.open, body)
    }
  }

  mutating func step(
    _ event: Event, _ cryptography: any SumCryptography
  ) throws(FederationError) -> [Action] {
    guard case .message(let name, let message) = event else { return try close() }
    let participant = try roster.number(of: name)
    switch (message.kind, phase) {
    case (.join, _), (.agree, .opening): return []
    case (.share, _): return try accept(dealing: message, from: participant, cryptography)
    case (.upload, _) where phase != .sharing:
      return try accept(upload: message, from: participant)
    case (.refuse, _) where phase != .sharing:
      return try accept(refusal: message, from: participant)
    case (.agree, .agreeing):
      guard awaits(name) else { return [] }
      try roster.checkAgreement(Array(message.body), of: participant, to: counted, cryptography)
      signatures[participant] = Array(message.body)
      return [.save]
    case (.open, .opening):
      return awaits(name) ? try accept(opening: message, from: participant) : []
    default: throw FederationError(.wrongStage, "\(message.kind) arrived while \(phase.rawValue)")
    }
  }

  private mutating func accept(
    dealing message: SumMessage, from participant: Int, _ cryptography: any SumCryptography
  ) throws(FederationError) -> [Action] {
    if let first = dealings[participant] {
      try require(first.bytes[...] == message.body, .badShares, "other shares arrived before")
      return []
    }
    var reader = Reader(Array(message.body))
    let dealing = try Dealing(&reader, dealer: participant, roster: roster)
    try reader.finish()
    for (recipient, delivery) in zip(roster.numbers, dealing.deliveries)
    where recipient != participant {
      try delivery.checkSignature(.init(roster, from: participant, to: recipient), cryptography)
    }
    dealings[participant] = dealing
    return [.save]
  }

  private mutating func accept(
    upload message: SumMessage, from participant: Int
  ) throws(FederationError) -> [Action] {
    try message.requireBody(of: order.vectorBytes)
    var hasher = SHA256Hasher()
    message.body.withUnsafeBytes { hasher.update($0) }
    let digest = hasher.finalize()
    if let first = uploads[participant] {
      // Invariant C2: add a participant's upload only once.
      try require(first == digest, .otherUpload, "another upload arrived before")
      return []
    }
    // Invariant C3: accept no new upload after the counted set is announced.
    try require(
      phase == .uploading && !dismissed.contains(participant), .tooLate, "the upload is closed")
    if sum.isEmpty { sum = Array(message.body) } else { sum.add(words: message.body) }
    uploads[participant] = digest
    return [.save]
  }

  /// Drops a participant that has refused a share message. A new session is impossible, because
  /// others may have uploaded (M1).
  private mutating func accept(
    refusal message: SumMessage, from participant: Int
  ) throws(FederationError) -> [Action] {
    try message.requireBody(of: 1)
    let dealer = Int(message.body[message.body.startIndex])
    try require(roster.numbers.contains(dealer), .notInRoster, "there is no participant \(dealer)")
    guard uploads[participant] == nil, dismissed.insert(participant).inserted else { return [] }
    let fault = Fault(
      participant: roster[dealer].name, reason: .badShares, reporter: roster[participant].name)
    return [.save, .fault(fault)]
  }

  private mutating func accept(
    opening message: SumMessage, from participant: Int
  ) throws(FederationError) -> [Action] {
    let pairs = neededPairs
    try message.requireBody(of: SumLength.seed * pairs.count)
    let shares = WipedBytes(Array(message.body))
    for (index, pair) in pairs.enumerated() {
      let announced = dealings[pair.dealer]?.deliveries[participant - 1].digests
        .part(pair.partner - pair.dealer, of: SumLength.shareDigest)
      if roster.digest(ofShare: shares[index], of: pair, holder: participant) != announced {
        dismissed.insert(participant)
        return [.save, .fault(Fault(participant: roster[participant].name, reason: .badShares))]
      }
    }
    openings[participant] = shares.bytes
    return [.save]
  }

  /// Ends the current phase. Throws the reason if the round has failed.
  private mutating func close() throws(FederationError) -> [Action] {
    let needed = roster.threshold
    switch phase {
    case .sharing:
      guard dealings.count == roster.count else {
        return [.restart(roster.names(of: ParticipantSet(dealings.keys)))]
      }
      phase = .uploading
    case .uploading:
      try order.checkQuorum(uploads.count, of: roster.count)
      phase = .agreeing
    case .agreeing:
      try require(
        hasEnough, .tooFewAgree, "\(signatures.count) participants agree, \(needed) needed")
      phase = .opening
    default:
      try require(
        hasEnough, .tooFewShares,
        "\(openings.count) participants gave right shares, \(needed) needed")
      return try unmask()
    }
    return [.save]
  }

  private func unmask() throws(FederationError) -> [Action] {
    let counted = counted
    // All seeds at once: Shamir's sharing works byte by byte.
    let seeds = WipedBytes(
      KeySharing.value(at: 0, indices: Array(openings.keys), shares: Array(openings.values)))
    var masks: [Mask] = []
    for (index, pair) in neededPairs.enumerated() {
      let announced = dealings[pair.dealer]?.commitments.part(pair.partner - pair.dealer, of: 32)
      guard roster.commitment(to: seeds[index], of: pair) == announced else {
        let name = roster[pair.dealer].name
        let error = FederationError(.sharesDoNotFit, "\(name) dealt shares of another seed")
        return [.fault(Fault(participant: name, reason: error.reason)), .end(.failed(error))]
      }
      // The dealer added the mask, its partner subtracted it.
      masks.append(Mask(seed: seeds[index], isNegative: counted.contains(pair.dealer)))
    }
    var total = sum
    total.add(masks: masks)
    let aggregate = Aggregate(
      mean: try order.decode(total, participants: counted.count).map { Float($0) },
      counted: roster.names(of: counted), statisticSums: order.statistics(in: total))
    return [.end(.done(aggregate))]
  }
}

extension Order {
  /// Throws if too few participants have uploaded for the sum to be used (invariant C4).
  func checkQuorum(_ uploads: Int, of participants: Int) throws(FederationError) {
    let needed = quorum(of: participants)
    try require(
      uploads >= needed, .tooFewParticipants, "\(uploads) participants uploaded, \(needed) needed")
  }
}

extension SumCoordinator {
  func save(to saved: inout SavedRound) {
    saved.state.roster = roster.bytes
    saved.vector = sum
    for (index, var turn) in saved.state.turns.enumerated() {
      guard let participant = try? roster.number(of: turn.name) else { continue }
      turn.dealing = dealings[participant]?.bytes ?? []
      turn.uploadDigest = uploads[participant] ?? []
      turn.signature = signatures[participant] ?? []
      turn.opening = openings[participant] ?? []
      turn.dismissed = dismissed.contains(participant)
      saved.state.turns[index] = turn
    }
  }

  init(_ saved: SavedRound, order: Order, phase: Round.Phase) throws(FederationError) {
    self.init(order: order, roster: try Roster(bytes: saved.state.roster, order: order))
    self.phase = phase
    sum = saved.vector
    for turn in saved.state.turns {
      guard let participant = try? roster.number(of: turn.name) else { continue }
      var reader = Reader(turn.dealing)
      if !turn.dealing.isEmpty {
        dealings[participant] = try Dealing(&reader, dealer: participant, roster: roster)
      }
      if !turn.uploadDigest.isEmpty { uploads[participant] = turn.uploadDigest }
      if !turn.signature.isEmpty { signatures[participant] = turn.signature }
      if !turn.opening.isEmpty { openings[participant] = turn.opening }
      if turn.dismissed { dismissed.insert(participant) }
    }
    let isEarly = phase == .sharing || phase == .uploading
    let opened = neededPairs.count
    try require(
      sum.count == (isEarly && uploads.isEmpty ? 0 : order.vectorBytes)
        && signatures.values.allSatisfy { $0.count == SumLength.signature }
        && openings.values.allSatisfy { $0.count == SumLength.seed * opened },
      .badState, "the sum or an answer has the wrong length")
  }
}
