import Base

/// The message with which the coordinator starts a round of federated training. It names the
/// campaign, the round and the model, and sets the limits for summing the participants' results.
/// The initializers reject invalid values.
public struct Order: Equatable, Sendable {
  /// Whether the coordinator of a federated training sees only the sum of the participants'
  /// parameter changes, or each participant's change.
  public enum Mode: UInt8, Sendable {
    case secure = 1
    /// The coordinator sees each participant's change of the parameters unmasked, as a median or a
    /// trimmed mean of these changes requires.
    case plain = 2
  }

  public static let maximumParticipants = 64
  public static let normBounds: ClosedRange<Float> = 0x1p-10...0x1p20
  static let byteCount = 108
  private static let magic = Array("SFRO".utf8) + [1]

  public let mode: Mode
  public let minimumParticipants: Int
  public let fractionBits: Int
  public let campaign: CampaignID
  public let round: Int
  public let parameters: Int
  public let statistics: Int
  public let weightCap: Int
  public let normBound: Float
  public let modelDigest: [UInt8]
  public let termsDigest: [UInt8]
  public let bytes: [UInt8]
  public let digest: [UInt8]

  /// Creates the message that starts a round of federated training, and throws if a value is out of
  /// range.
  ///
  /// - Parameters:
  ///   - mode: whether the coordinator sees only the sum of the parameter changes, or each one.
  ///   - minimumParticipants: the fewest participants whose results may be summed, 3 to 64.
  ///   - invited: the number of invited participants. With `normBound`, it sets the precision of
  ///     the fixed-point numbers that are summed.
  ///   - campaign: the campaign to which the round belongs.
  ///   - round: the round's serial number in the campaign, from 1.
  ///   - parameters: the number of network parameters whose change each participant uploads, or 0
  ///     if the round only measures a model.
  ///   - statistics: the number of integers of `RoundStatistics` that each participant uploads.
  ///   - weightCap: the most training pictures that count for one participant's weight in the mean.
  ///   - normBound: the largest Euclidean length of a participant's parameter change. Longer
  ///     changes are scaled down.
  ///   - modelDigest: the round's starting point, from ``digest(model:stage:position:)``.
  ///   - termsDigest: the digest of the file that defines the campaign (its terms).
  public init(
    mode: Mode, minimumParticipants: Int, invited: Int, campaign: CampaignID, round: Int,
    parameters: Int,
    statistics: Int, weightCap: Int, normBound: Float, modelDigest: [UInt8], termsDigest: [UInt8]
  ) throws(FederationError) {
    try require(
      (1...Self.maximumParticipants).contains(invited) && Self.normBounds.contains(normBound),
      .badOrder,
      "\(invited) participants or the norm bound \(normBound) is out of range")
    try require(modelDigest.count == 32, .badOrder, "an id has the wrong length")
    // ceil(log2(n S)), without the rounding of a logarithm.
    let integerBits = (Double(invited) * Double(normBound)).nextDown.exponent + 1
    var bytes = Self.magic
    bytes += [mode.rawValue, UInt8(clamping: minimumParticipants), UInt8(30 - integerBits)]
    bytes += campaign.bytes
    for number in [round, parameters, statistics, weightCap] {
      try require(UInt32(exactly: number) != nil, .badOrder, "\(number) is out of range")
      bytes.append(bigEndian: UInt32(number))
    }
    bytes.append(bigEndian: normBound.bitPattern)
    try self.init(bytes: bytes + modelDigest + termsDigest)
  }

  public init(bytes: [UInt8]) throws(FederationError) {
    try require(bytes.count == Self.byteCount, .badOrder, "the order has \(bytes.count) bytes")
    var reader = Reader(bytes)
    guard try reader.bytes(5) == Self.magic, let mode = Mode(rawValue: try reader.byte()) else {
      throw FederationError(.badOrder, "the order has an unknown version or mode")
    }
    self.mode = mode
    minimumParticipants = Int(try reader.byte())
    fractionBits = Int(try reader.byte())
    campaign = CampaignID(prefixOf: try reader.bytes(16))
    round = try reader.number()
    parameters = try reader.number()
    statistics = try reader.number()
    weightCap = try reader.number()
    normBound = Float(bitPattern: try reader.integer(UInt32.self))
    modelDigest = try reader.bytes(32)
    termsDigest = try reader.bytes(32)
    self.bytes = bytes
    digest = sha256(bytes)
    try require(
      (3...Self.maximumParticipants).contains(minimumParticipants), .badOrder,
      "the minimum of participants is \(minimumParticipants), not 3 to 64")
    try require(
      round >= 1 && parameters <= 1 << 26
        && (RoundStatistics.leading...1 << 16).contains(statistics), .badOrder,
      "round \(round), \(parameters) parameters or \(statistics) statistics are out of range")
    try require(
      (1...RoundStatistics.maximum).contains(weightCap) && Self.normBounds.contains(normBound),
      .badOrder,
      "the weight cap \(weightCap) or the norm bound \(normBound) is out of range")
    try checkSum(of: minimumParticipants)
  }

  /// Whether this round ends a stage of training: the participants do not train, but only measure
  /// the stage's final model and sum their measurements.
  public var isClosing: Bool { parameters == 0 }

  /// The length in bytes of the message in which a participant uploads its change of the network's
  /// parameters, and its statistics, after a round of training.
  public var uploadBytes: Int { SumMessage.headerBytes + vectorBytes }

  /// Returns the digest by which the coordinator names the starting point of a round of training
  /// (``modelDigest``). It covers the SHA-256 of the parameters (`model`), the index of the stage,
  /// and the number of rounds that the stage has completed (`position`).
  ///
  /// Stage and position set the learning rate. If they could differ between participants, a
  /// coordinator could make the parameter changes of all but one nearly zero, and read that one
  /// from the sum.
  public static func digest(model: [UInt8], stage: UInt32, position: UInt32) -> [UInt8] {
    var bytes = model
    bytes.append(bigEndian: stage)
    bytes.append(bigEndian: position)
    return sha256(bytes)
  }

  /// Returns the SHA-256 of a network's parameters as float32 bytes.
  public static func digest(of parameters: [Float]) -> [UInt8] {
    var hasher = SHA256Hasher()
    parameters.withUnsafeBytes { hasher.update($0) }
    return hasher.finalize()
  }

  var vectorBytes: Int { 4 * (parameters + statistics) }
  /// The fixed-point number that stands for 1: 2 to the power of `fractionBits`.
  var unit: Double { Double(sign: .plus, exponent: fractionBits, significand: 1) }

  /// Checks that this many participants are enough, and that their sum cannot overflow.
  func checkSum(of participants: Int) throws(FederationError) {
    try require(
      participants >= minimumParticipants, .tooFewParticipants,
      "\(participants) participants, \(minimumParticipants) needed")
    try require(
      participants <= Self.maximumParticipants
        && Double(participants) * Double(normBound) * unit < 0x1p31,
      .badOrder,
      "a sum of \(participants) participants with \(fractionBits) fraction bits can overflow")
  }

  /// Returns the least number of updates in a sum: the larger of the order's minimum (m) and the
  /// threshold (t).
  func quorum(of participants: Int) -> Int {
    max(minimumParticipants, Roster.threshold(of: participants))
  }
}
