import Base

/// The participants, with their public keys, of one attempt (a session) to sum the training results
/// of a round securely. They have the numbers 1 to n, in the order of their names.
package struct Roster: Sendable {
  /// One participant of an attempt to sum training results securely: its name, its lasting public
  /// signing key, and the signed encryption key that it has made for this attempt.
  package struct Entry: Equatable, Sendable {
    package let name: String
    let nodeKey: [UInt8]
    /// The body of the participant's join message: its KEM key, then its signature.
    let join: [UInt8]

    static let joinBytes = SumLength.kemKey + SumLength.signature

    package init(name: String, nodeKey: [UInt8], join: [UInt8]) {
      self.name = name
      self.nodeKey = nodeKey
      self.join = join
    }

    var kemKey: [UInt8] { Array(join.prefix(SumLength.kemKey)) }

    func checkSignature(
      order: Order, session: Int, _ cryptography: any SumCryptography
    ) throws(FederationError) {
      let text = Roster.joinText(order: order, session: session, name: name, kemKey: kemKey)
      try require(
        cryptography.isValid(join.suffix(SumLength.signature), for: text, nodeKey: nodeKey),
        .badSignature, "\(name) has not signed this key for this order and session")
    }
  }

  /// Two participants with `dealer <= partner`. They have one seed, which the dealer draws.
  struct Pair: Equatable {
    let dealer: Int
    let partner: Int
  }

  private static let magic = Array("SFRR".utf8) + [1]

  let session: Int
  package let entries: [Entry]
  package let bytes: [UInt8]
  package let digest: [UInt8]

  package init(order: Order, session: Int, entries: [Entry]) {
    self.session = session
    self.entries = entries.sorted { Self.precedes($0.name, $1.name) }
    var bytes = Self.magic + order.digest
    bytes.append(bigEndian: UInt32(session))
    bytes.append(UInt8(entries.count))
    for entry in self.entries {
      bytes.append(short: entry.name)
      bytes += entry.nodeKey
      bytes += entry.join
    }
    self.bytes = bytes
    digest = sha256(bytes)
  }

  /// Decodes the list of the participants in a secure sum. `order` is the coordinator's message
  /// that has started the round. Throws if the list is malformed, belongs to another round, or has
  /// fewer participants than the order's minimum, more than 64, or so many that their sum could
  /// overflow. It does not verify the participants' keys and signatures.
  package init(bytes: [UInt8], order: Order) throws(FederationError) {
    var reader = Reader(bytes)
    try require(try reader.bytes(5) == Self.magic, .badRoster, "the version is unknown")
    try require(try reader.bytes(32) == order.digest, .otherOrder, "the roster has another order")
    session = try reader.number()
    let count = Int(try reader.byte())
    try order.checkSum(of: count)
    var entries: [Entry] = []
    for _ in 0..<count {
      let entry = try Entry(
        name: reader.short(), nodeKey: reader.bytes(SumLength.nodeKey),
        join: reader.bytes(Entry.joinBytes))
      try require(
        Self.isName(entry.name) && Self.precedes(entries.last?.name ?? "", entry.name), .badRoster,
        "the names are not valid or do not ascend")
      entries.append(entry)
    }
    try reader.finish()
    self.entries = entries
    self.bytes = bytes
    digest = sha256(bytes)
  }

  /// Returns the threshold t that unmasks a sum: two thirds of the participants, rounded up.
  static func threshold(of participants: Int) -> Int { (2 * participants + 2) / 3 }

  static func precedes(_ left: String, _ right: String) -> Bool {
    left.utf8.lexicographicallyPrecedes(right.utf8)
  }

  /// Returns whether a name is valid: 1 to 255 printable ASCII characters. Names appear in logs,
  /// and equal strings must have equal bytes.
  static func isName(_ name: String) -> Bool {
    (1...255).contains(name.utf8.count) && name.utf8.allSatisfy { (0x21...0x7E).contains($0) }
  }

  package var count: Int { entries.count }
  var threshold: Int { Self.threshold(of: count) }
  var numbers: ClosedRange<Int> { 1...count }

  subscript(number: Int) -> Entry { entries[number - 1] }

  package func number(of name: String) throws(FederationError) -> Int {
    guard let index = entries.firstIndex(where: { $0.name == name }) else {
      throw FederationError(.notInRoster, "\(name) is not in the roster")
    }
    return index + 1
  }

  func names(of set: ParticipantSet) -> [String] { set.numbers.map { self[$0].name } }

  func pairs(of dealer: Int) -> [Pair] {
    (dealer...count).map { Pair(dealer: dealer, partner: $0) }
  }

  var pairs: [Pair] { numbers.flatMap(pairs(of:)) }

  /// Returns the bytes that a participant signs to take part in an attempt to sum a round's
  /// training results. `session` is the number of the attempt, and `kemKey` the public encryption
  /// key that the participant has made for it.
  package static func joinText(
    order: Order, session: Int, name: String, kemKey: [UInt8]
  ) -> [UInt8] {
    var text = labelled("join", order.digest)
    text.append(bigEndian: UInt32(session))
    text.append(short: name)
    return text + kemKey
  }

  /// Returns the bytes that a participant signs to confirm that the secure sum of a round contains
  /// the training results of exactly the participants in `counted`.
  package func countedText(_ counted: ParticipantSet) -> [UInt8] {
    labelled("counted", digest, counted.bytes)
  }

  func checkAgreement(
    _ signature: [UInt8], of participant: Int, to counted: ParticipantSet,
    _ cryptography: any SumCryptography
  ) throws(FederationError) {
    try require(
      cryptography.isValid(
        signature, for: countedText(counted), nodeKey: self[participant].nodeKey),
      .badSignature, "\(self[participant].name) has not signed this counted set")
  }
}

/// A set of participants of a secure sum, as a bit mask. Participants have the numbers 1 to 64 of
/// their ``Roster``, and bit u - 1 stands for participant u.
package struct ParticipantSet: Hashable, Sendable {
  package let bits: UInt64

  package init(bits: UInt64) { self.bits = bits }

  package init(_ numbers: some Sequence<Int>) {
    bits = numbers.reduce(0) { $0 | UInt64(1) << ($1 - 1) }
  }

  package var count: Int { bits.nonzeroBitCount }
  package var bytes: [UInt8] { withUnsafeBytes(of: bits.bigEndian) { Array($0) } }
  var numbers: [Int] { (1...Order.maximumParticipants).filter(contains) }

  func contains(_ number: Int) -> Bool { bits >> (number - 1) & 1 == 1 }

  /// Whether the mask of a pair remains in the sum of these participants' uploads.
  func needs(_ pair: Roster.Pair) -> Bool {
    pair.dealer == pair.partner
      ? contains(pair.dealer) : contains(pair.dealer) != contains(pair.partner)
  }
}
