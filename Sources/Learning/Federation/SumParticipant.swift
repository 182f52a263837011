import Base

/// A participant's state machine for the rounds of one campaign. It answers the coordinator's
/// requests, and masks the site's training result if the campaign uses a secure sum. It has no
/// clock, disk or socket.
///
/// The names M1 to M5 in its code are the invariants of docs/design/federation.md.
public struct SumParticipant: Sendable {
  /// What a participant's state machine needs besides its saved state: its name and private key,
  /// what its site has accepted of the campaign, random bytes, and the public-key operations.
  public struct Context: Sendable {
    public var name: String
    /// The private key with which the participant's daemon signs its messages, as a P-256 scalar.
    public var nodeSecret: SecretBytes
    public var consent: Consent
    public var entropy: any Entropy
    public var cryptography: any SumCryptography

    public init(
      name: String, nodeSecret: SecretBytes, consent: Consent, entropy: any Entropy,
      cryptography: any SumCryptography = StandardCryptography()
    ) {
      self.name = name
      self.nodeSecret = nodeSecret
      self.consent = consent
      self.entropy = entropy
      self.cryptography = cryptography
    }

    func sign(_ text: [UInt8]) throws(FederationError) -> [UInt8] {
      try cryptography.sign(text, with: nodeSecret)
    }
  }

  /// An input to a participant's state machine for the rounds of a federated training.
  public enum Event: Sendable {
    /// The coordinator has started a new round of training with this message. The participant
    /// erases its state of the last round. The caller must have checked the round's model, and the
    /// numbers of parameters and statistics that the message states.
    case order(Order)
    /// The site has finished its training for this round. `update` is its change of the network's
    /// parameters, and `statistics` comes from ``RoundStatistics/words``. Only the first such event
    /// of a round counts.
    case trained(update: [Float], statistics: [UInt32])
    /// The coordinator has sent a message of the protocol that sums the participants' training
    /// results; see ``Round/request(for:)``. A repeated message gets the same answer.
    case request([UInt8])
    /// The participant erases its secrets for the current round of training, and takes no further
    /// part in that round.
    case wipe
  }

  /// Something that a participant's daemon must do after its state machine for a round of training
  /// has handled an event. The daemon performs the actions in their order.
  public enum Action: Equatable, Sendable {
    /// The daemon must write the participant's state (``SumParticipant/bytes``) to disk and flush
    /// it. If that fails, the daemon must return to the state before the event, and send nothing
    /// (invariant M4 of docs/design/federation.md).
    case save
    case send([UInt8])
    /// The daemon must upload this message to the coordinator. It has the participant's change of
    /// the network's parameters, and is ``Order/uploadBytes`` long.
    case upload([UInt8])
  }

  /// The step that a participant has reached in the current round of training. If the campaign
  /// sends results unmasked (``Order/Mode/plain``), the step stays `joined` after the upload,
  /// because the coordinator may ask for the result again.
  public enum Stage: String, Sendable {
    case idle, ordered, trained, joined, shared, uploaded, agreed
  }

  struct Joined: Sendable {
    let vector: WipedBytes
    let session: Int
    let kemSeed: WipedBytes
    let answer: [UInt8]
  }

  struct Shared: Sendable {
    let roster: Roster
    /// The seeds that this participant drew, and its shares of them.
    let seeds: WipedBytes
    let shares: WipedBytes
    let answer: [UInt8]
  }

  enum State: Sendable {
    case idle
    case ordered
    case trained(vector: WipedBytes)
    case joined(Joined)
    case shared(Joined, Shared)
    /// `shares` has one share for each pair. The update and the seeds are gone (M1, M4).
    case uploaded(Roster, shares: WipedBytes, masked: [UInt8])
    case agreed(Roster, shares: WipedBytes, counted: ParticipantSet, signature: [UInt8])
  }

  /// The last accepted order. Invariant: nil only if the state is `idle`. Its round never falls.
  var lastOrder: Order?
  var state = State.idle

  public init() {}

  /// The coordinator's message that has started the current round of training, or nil if the
  /// participant is in no round.
  public var order: Order? { stage == .idle ? nil : lastOrder }

  public var stage: Stage {
    switch state {
    case .idle: .idle
    case .ordered: .ordered
    case .trained: .trained
    case .joined: .joined
    case .shared: .shared
    case .uploaded: .uploaded
    case .agreed: .agreed
    }
  }

  /// The names of the participants whose training results are in the round's sum, as this
  /// participant has confirmed them with its signature. It is nil until the participant has signed.
  public var counted: [String]? {
    guard case .agreed(let roster, _, let counted, _) = state else { return nil }
    return roster.names(of: counted)
  }

  /// Advances a participant's round of training by an event, such as a request of the coordinator,
  /// and returns the actions that the caller must perform. If this throws, the participant's state
  /// is unchanged.
  public mutating func step(
    _ event: Event, _ context: Context
  ) throws(FederationError) -> [Action] {
    switch event {
    case .order(let new):
      try context.consent.check(new)
      if new == order { return [] }
      let last = lastOrder?.round ?? 0
      try require(new.round > last, .otherOrder, "round \(new.round) is not after round \(last)")
      lastOrder = new
      state = .ordered
    case .trained(let update, let statistics):
      guard let order else { throw FederationError(.wrongStage, "there is no order") }
      guard stage == .ordered else { return [] }
      state = .trained(vector: try order.encode(update, statistics: statistics))
    case .request(let bytes):
      guard let order else { throw FederationError(.wrongStage, "there is no order") }
      let turn = ParticipantTurn(
        state: state, order: order, request: try SumMessage(bytes, order: order), context: context)
      guard let (next, answer) = try turn.answer() else { return [] }
      guard let next else { return [answer] }
      state = next
      return [.save, answer]
    case .wipe:
      guard stage != .idle else { return [] }
      state = .idle
    }
    return [.save]
  }
}

extension SumParticipant {
  private static let magic = Array("SFSM".utf8) + [1]

  /// The participant's state, encoded for saving. It contains secrets: zero it after writing.
  public var bytes: [UInt8] {
    var bytes = Self.magic
    bytes.append(short: stage.rawValue)
    bytes.append(sized: lastOrder?.bytes ?? [])
    let fields = fields
    // An array that grows would leave copies of the secrets behind.
    bytes.reserveCapacity(fields.reduce(bytes.count + 4) { $0 + 4 + $1.count })
    for field in fields { bytes.append(sized: field) }
    bytes.appendChecksum()
    return bytes
  }

  private var fields: [[UInt8]] {
    func fields(of joined: Joined) -> [[UInt8]] {
      [joined.vector.bytes, [UInt8(joined.session)], joined.kemSeed.bytes, joined.answer]
    }
    return switch state {
    case .idle, .ordered: []
    case .trained(let vector): [vector.bytes]
    case .joined(let joined): fields(of: joined)
    case .shared(let joined, let shared):
      fields(of: joined)
        + [shared.roster.bytes, shared.seeds.bytes, shared.shares.bytes, shared.answer]
    case .uploaded(let roster, let shares, let masked): [roster.bytes, shares.bytes, masked]
    case .agreed(let roster, let shares, let counted, let signature):
      [roster.bytes, shares.bytes, counted.bytes, signature]
    }
  }

  public init(bytes: [UInt8]) throws(FederationError) {
    self.init()
    var reader = try Reader(state: bytes, magic: Self.magic)
    let stage: Stage = try word(reader.short())
    let orderBytes = try reader.sized()
    if stage != .idle || !orderBytes.isEmpty {
      let order = try Order(bytes: orderBytes)
      lastOrder = order
      state = try Self.read(stage, of: order, &reader)
    }
    try reader.finish(leaving: 4)
  }

  private static func read(
    _ stage: Stage, of order: Order, _ reader: inout Reader
  ) throws(FederationError) -> State {
    func field(_ count: Int) throws(FederationError) -> [UInt8] {
      try require(try reader.number() == count, .badState, "a saved field has the wrong length")
      return try reader.bytes(count)
    }
    switch stage {
    case .idle: return .idle
    case .ordered: return .ordered
    case .trained: return .trained(vector: WipedBytes(try field(order.vectorBytes)))
    case .joined, .shared:
      let joined = try Joined(
        vector: WipedBytes(field(order.vectorBytes)), session: Int(field(1)[0]),
        kemSeed: WipedBytes(field(SumLength.seed)), answer: field(Roster.Entry.joinBytes))
      if stage == .joined { return .joined(joined) }
      let roster = try Roster(bytes: reader.sized(), order: order)
      let seeds = WipedBytes(try reader.sized())
      let shared = try Shared(
        roster: roster, seeds: seeds, shares: WipedBytes(field(seeds.bytes.count)),
        answer: reader.sized())
      return .shared(joined, shared)
    case .uploaded, .agreed:
      let roster = try Roster(bytes: reader.sized(), order: order)
      let shares = WipedBytes(try field(SumLength.seed * roster.pairs.count))
      if stage == .uploaded {
        return .uploaded(roster, shares: shares, masked: try field(order.vectorBytes))
      }
      var counted = Reader(try field(8))
      return try .agreed(
        roster, shares: shares, counted: counted.participants(of: roster),
        signature: field(SumLength.signature))
    }
  }
}
