import Base

extension Round {
  private static let magic = Array("SFSR".utf8) + [1]
  /// Stands in the place of `trim` for the other aggregations.
  private static let untrimmed = UInt8.max

  /// The state to save, in one piece (C1). It has no unmasked update of a single member.
  public var bytes: [UInt8] {
    var bytes = Self.magic + order.bytes
    Self.write(invited, to: &bytes)
    let trim = if case .trimmed(let trim) = aggregation { UInt8(trim) } else { Self.untrimmed }
    bytes += [trim, mayRollBack ? 1 : 0, UInt8(session)]
    bytes.append(names: members)
    bytes.append(names: withdrawn.sorted())
    Self.write(verdicts.mapValues { [$0 ? 1 : 0] }, to: &bytes)
    bytes.append(bigEndian: UInt32(faults.count))
    for fault in faults {
      bytes.append(short: fault.member)
      bytes.append(short: fault.reason.rawValue)
      bytes.append(names: fault.reporter.map { [$0] } ?? [])
    }
    bytes.append(short: phase.rawValue)
    switch state {
    case .joining(let joins): Self.write(joins, to: &bytes)
    case .summing(let sum): sum.write(to: &bytes, mutant: mutant)
    case .collecting, .ended(.rolledBack): break
    case .ended(.failed(let error)):
      bytes.append(short: error.reason.rawValue)
      bytes.append(sized: Array(error.text.utf8))
    case .ended(.done(let aggregate)):
      bytes.append(names: aggregate.counted)
      bytes.reserveCapacity(bytes.count + order.vectorBytes + 4)
      aggregate.mean.withUnsafeBytes { bytes += $0 }
      aggregate.riderSums.withUnsafeBytes { bytes += $0 }
    }
    bytes.appendChecksum()
    return bytes
  }

  public init(bytes: [UInt8]) throws(FederationError) {
    var reader = try Reader(state: bytes, magic: Self.magic)
    let order = try Order(bytes: reader.bytes(Order.byteCount))
    let invited = try Self.read(&reader, length: SumLength.nodeKey)
    let trim = try reader.byte()
    let aggregation: Aggregation =
      trim != Self.untrimmed ? .trimmed(Int(trim)) : order.mode == .secure ? .secure : .median
    try self.init(
      order: order, invited: invited, aggregation: aggregation, mayRollBack: reader.byte() == 1)
    session = Int(try reader.byte())
    members = try reader.names()
    withdrawn = Set(try reader.names())
    verdicts = try Self.read(&reader, length: 1).mapValues { $0 == [1] }
    for _ in 0..<(try reader.number()) {
      faults.append(
        try Fault(member: reader.short(), reason: reader.word(), reporter: reader.names().first))
    }
    state = try Self.readState(&reader, order: order)
    try reader.finish(leaving: 4)
  }

  private static func readState(
    _ reader: inout Reader, order: Order
  ) throws(FederationError) -> State {
    let phase: Phase = try reader.word()
    switch phase {
    case .ordered, .training, .joining:
      return .joining(try read(&reader, length: Roster.Entry.joinBytes))
    case .sharing, .uploading, .agreeing, .opening:
      guard order.mode == .secure else { return .collecting(PlainUpdates()) }
      return .summing(try SumCoordinator(&reader, order: order, phase: phase))
    case .rolledBack: return .ended(.rolledBack)
    case .failed:
      let error = try FederationError(
        reader.word(), String(decoding: reader.sized(), as: UTF8.self))
      return .ended(.failed(error))
    case .done:
      let counted = try reader.names()
      let vector = try reader.bytes(order.vectorBytes)
      let mean = vector.withUnsafeBytes { raw in
        (0..<order.parameters).map { raw.load(fromByteOffset: 4 * $0, as: Float.self) }
      }
      let sums = order.riders(in: vector)
      return .ended(.done(Aggregate(mean: mean, counted: counted, riderSums: sums)))
    }
  }

  private static func write(_ table: [String: [UInt8]], to bytes: inout [UInt8]) {
    let rows = table.sorted { $0.key < $1.key }
    bytes.append(names: rows.map(\.key))
    for row in rows { bytes += row.value }
  }

  private static func read(
    _ reader: inout Reader, length: Int
  ) throws(FederationError) -> [String: [UInt8]] {
    var table: [String: [UInt8]] = [:]
    for name in try reader.names() { table[name] = try reader.bytes(length) }
    return table
  }
}
