import Base

typealias Reader = ByteReader<FederationError>

extension Reader {
  /// Reads a saved state that `appendChecksum()` has completed.
  init(state: [UInt8], magic: [UInt8]) throws(FederationError) {
    let checksum = state.dropLast(4).withUnsafeBytes { Checksum.crc32c($0) }
    try require(
      state.starts(with: magic) && UInt32(bigEndian: state, at: state.count - 4) == checksum,
      .badState, "the saved state is damaged or has an unknown version")
    self.init(state)
    _ = try slice(magic.count)
  }

  mutating func number() throws(FederationError) -> Int { Int(try integer(UInt32.self)) }

  mutating func sized() throws(FederationError) -> [UInt8] { try bytes(number()) }

  mutating func names() throws(FederationError) -> [String] {
    var names: [String] = []
    for _ in 0..<(try byte()) { names.append(try short()) }
    return names
  }

  mutating func participants(of roster: Roster) throws(FederationError) -> ParticipantSet {
    let set = ParticipantSet(bits: try integer(UInt64.self))
    try require(set.bits >> roster.count == 0, .notInRoster, "a set has unknown participants")
    return set
  }

  /// Reads `length` bytes for each participant of a set.
  mutating func table(of roster: Roster, length: Int) throws(FederationError) -> [Int: [UInt8]] {
    var table: [Int: [UInt8]] = [:]
    for participant in try participants(of: roster).numbers {
      table[participant] = try bytes(length)
    }
    return table
  }

  func finish(leaving count: Int = 0) throws(FederationError) {
    try require(remaining == count, .badLength, "\(remaining) bytes are left, not \(count)")
  }
}

extension [UInt8] {
  mutating func append(sized bytes: [UInt8]) {
    append(bigEndian: UInt32(bytes.count))
    self += bytes
  }

  mutating func append(names: [String]) {
    append(UInt8(names.count))
    for name in names { append(short: name) }
  }

  /// Appends one byte string for each of some participants. The keys of `table` are the
  /// participants' numbers, 1 to 64. Writes a 64-bit big-endian mask in which bit u - 1 stands for
  /// participant u, and then the byte strings in the order of their numbers, without lengths.
  package mutating func append(table: [Int: [UInt8]]) {
    append(bigEndian: ParticipantSet(table.keys).bits)
    for (_, bytes) in table.sorted(by: { $0.key < $1.key }) { self += bytes }
  }

  mutating func appendChecksum() { append(bigEndian: withUnsafeBytes { Checksum.crc32c($0) }) }

  /// Returns one of consecutive parts of equal length.
  func part(_ index: Int, of length: Int) -> [UInt8] {
    Array(self[index * length..<(index + 1) * length])
  }
}

/// Reads a name from a saved state.
func word<Word: RawRepresentable<String>>(_ text: String) throws(FederationError) -> Word {
  guard let word = Word(rawValue: text) else {
    throw FederationError(.badState, "the saved state has an unknown \(Word.self)")
  }
  return word
}

/// Returns a text to sign or hash. No other use of a node key begins with these bytes.
func labelled(_ label: String, _ parts: [UInt8]...) -> [UInt8] {
  var text: [UInt8] = []
  // A part may be secret, and an array that grows leaves copies behind.
  text.reserveCapacity(parts.reduce(32) { $0 + $1.count })
  text += "SFMedIR/federation/1 ".utf8
  text += label.utf8
  for part in parts { text += part }
  return text
}

/// Secrets that are zeroed when the last state that holds them is released.
///
/// `SecretBytes` is for keys: its locked memory is too small for updates, and each access copies.
final class WipedBytes: @unchecked Sendable, CustomReflectable {
  /// The secret bytes. Only `deinit` changes them.
  private(set) var bytes: [UInt8]

  init(_ bytes: consuming [UInt8]) { self.bytes = bytes }

  convenience init(joining parts: [ArraySlice<UInt8>]) {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(parts.reduce(0) { $0 + $1.count })
    for part in parts { bytes += part }
    self.init(bytes)
  }

  deinit { zero(&bytes) }

  /// Returns the seed or share with this index.
  subscript(index: Int) -> WipedBytes {
    WipedBytes(joining: [bytes[32 * index..<32 * index + 32]])
  }

  /// Joins secrets. They stay alive meanwhile: `zero` does not reach bytes that are still shared.
  static func joined(_ parts: [WipedBytes]) -> WipedBytes {
    withExtendedLifetime(parts) { WipedBytes(joining: parts.map { $0.bytes[...] }) }
  }

  var customMirror: Mirror { Mirror(self, children: [:]) }
}
