import Base

// A vector is P values and R statistics as little-endian words of 32 bits.
#if _endian(big)
  #error("vectors are computed in place, which needs a little-endian processor")
#endif

extension Order {
  /// Clips an update and returns the vector x: fixed-point numbers, or float32 in plain mode.
  func encode(_ update: [Float], statistics: [UInt32]) throws(FederationError) -> WipedBytes {
    try require(
      update.count == parameters, .badLength, "\(update.count) values for \(parameters) parameters")
    try check(statistics: statistics)
    let norm = norm(of: update)
    try require(norm.isFinite, .notFinite, "the update has values that are not finite")
    let factor = min(1, Double(normBound) / norm)
    let scale = factor * Double(statistics[0]) / Double(weightCap) * unit
    var bytes = [UInt8](repeating: 0, count: vectorBytes)
    bytes.withUnsafeMutableBytes { raw in
      raw.withMemoryRebound(to: UInt32.self) { words in
        for (index, value) in update.enumerated() {
          // `checkSum` keeps the product within Int32.
          words[index] =
            mode == .secure
            ? UInt32(bitPattern: Int32((Double(value) * scale).rounded(.toNearestOrEven)))
            : Float(Double(value) * factor).bitPattern
        }
        for (index, statistic) in statistics.enumerated() { words[parameters + index] = statistic }
        words[parameters + RoundStatistics.normIndex] = RoundStatistics.word(
          norm * RoundStatistics.normUnit)
        words[parameters + RoundStatistics.clippedIndex] = factor < 1 ? 1 : 0
      }
    }
    return WipedBytes(bytes)
  }

  /// Returns the weighted mean in an unmasked sum of `participants` vectors.
  func decode(_ sum: [UInt8], participants: Int) throws(FederationError) -> [Double] {
    let weight = Int(statistics(in: sum)[0])
    try require(weight > 0, .emptySum, "the sum of the weights is 0")
    let scale = Double(weightCap) / (unit * Double(weight))
    let mean = sum.withUnsafeBytes { raw in
      (0..<parameters).map { Double(raw.load(fromByteOffset: 4 * $0, as: Int32.self)) * scale }
    }
    let rounding = Double(parameters).squareRoot() * Double(participants) * scale / 2
    // Without the check of the weight, a huge one would make random words look like a small mean.
    try require(
      (participants...participants * weightCap).contains(weight)
        && norm(of: mean) <= normLimit + rounding,
      .sumOutOfBounds, "a participant uploaded something else than a clipped update")
    return mean
  }

  /// Checks one participant's vector in plain mode.
  func check(plain vector: [UInt8]) throws(FederationError) {
    try check(statistics: statistics(in: vector))
    let norm = vector.withUnsafeBytes { raw in
      raw.withMemoryRebound(to: Float.self) { self.norm(of: $0[..<parameters]) }
    }
    try require(norm.isFinite, .notFinite, "the update has values that are not finite")
    try require(norm <= normLimit, .sumOutOfBounds, "the update is not clipped to \(normBound)")
  }

  func statistics(in vector: [UInt8]) -> [UInt32] {
    vector.withUnsafeBytes { raw in
      (0..<statistics).map { raw.load(fromByteOffset: 4 * (parameters + $0), as: UInt32.self) }
    }
  }

  /// The norm bound with room for floating-point errors.
  private var normLimit: Double { Double(normBound) * (1 + 1e-6) }

  private func norm(of values: some Sequence<some BinaryFloatingPoint>) -> Double {
    var sum = 0.0
    for value in values { sum += Double(value) * Double(value) }
    return sum.squareRoot()
  }

  private func check(statistics words: [UInt32]) throws(FederationError) {
    try require(
      words.count == statistics && words.allSatisfy { $0 <= RoundStatistics.maximum }
        && (1...weightCap).contains(Int(words[0])),
      .badStatistics,
      "expected \(statistics) statistics below 2^26 and a weight of 1 to \(weightCap)")
  }
}

/// The key stream of AES-256-CTR under a seed, with the sign that it gets in a vector.
struct Mask {
  let seed: WipedBytes
  let isNegative: Bool
}

extension [UInt8] {
  /// Adds masks to a vector.
  mutating func add(masks: [Mask]) {
    // Pieces that stay in the cache while all masks are added.
    let zeros = [UInt8](repeating: 0, count: Swift.min(count, 64 << 10))
    var stream = zeros
    defer { zero(&stream) }
    for start in stride(from: 0, to: count, by: zeros.count) {
      var counter = [UInt8](repeating: 0, count: 8)
      counter.append(bigEndian: UInt64(start / 16))
      for mask in masks {
        stream.withUnsafeMutableBytes { output in
          zeros.withUnsafeBytes {
            AES256CTR.apply($0, into: output, key: mask.seed.bytes, counter: counter)
          }
        }
        add(words: stream.prefix(count - start), at: start, negated: mask.isNegative)
      }
    }
  }

  /// Adds words mod 2^32.
  mutating func add(words: ArraySlice<UInt8>, at start: Int = 0, negated: Bool = false) {
    precondition(start + words.count <= count, "\(words.count) bytes at \(start) of \(count)")
    // -x = (x ^ ~0) - ~0
    let sign: UInt32 = negated ? .max : 0
    withUnsafeMutableBytes { sum in
      words.withUnsafeBytes { words in
        guard let source = words.baseAddress, let first = sum.baseAddress else { return }
        let target = first + start
        for index in 0..<words.count / 4 {
          let word = source.loadUnaligned(fromByteOffset: 4 &* index, as: UInt32.self)
          let old = target.loadUnaligned(fromByteOffset: 4 &* index, as: UInt32.self)
          let new: UInt32 = old &+ (word ^ sign) &- sign
          target.storeBytes(of: new, toByteOffset: 4 &* index, as: UInt32.self)
        }
      }
    }
  }
}
