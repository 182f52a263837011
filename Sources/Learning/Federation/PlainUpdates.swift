import Base

/// The unmasked updates of a round in plain mode. They are never saved.
struct PlainUpdates: Sendable {
  private(set) var vectors: [String: WipedBytes] = [:]

  mutating func accept(
    _ message: SumMessage, from name: String, order: Order
  ) throws(FederationError) {
    try message.requireBody(of: order.vectorBytes)
    if let first = vectors[name] {
      try require(first.bytes[...] == message.body, .otherUpload, "another upload arrived before")
      return
    }
    let vector = WipedBytes(Array(message.body))
    try order.check(plain: vector.bytes)
    vectors[name] = vector
  }

  /// Returns for each parameter the mean without the `trim` largest and smallest values (Yin et
  /// al., 2018). Weights do not count.
  func aggregate(trim: Int, order: Order) throws(FederationError) -> Aggregate {
    let count = vectors.count
    try require(
      count > 2 * trim, .tooFewParticipants,
      "\(count) participants uploaded, \(2 * trim + 1) needed")
    let names = vectors.keys.sorted()
    let updates = names.compactMap { vectors[$0]?.bytes }
    var column = [Float](repeating: 0, count: count)
    let mean = column.withUnsafeMutableBufferPointer { column in
      (0..<order.parameters).map { parameter in
        for participant in 0..<count {
          var value = updates[participant].withUnsafeBytes {
            $0.load(fromByteOffset: 4 * parameter, as: Float.self)
          }
          // Insertion sort without branches, which random values would mispredict.
          for place in 0..<participant {
            let other = column[place]
            column[place] = other < value ? other : value
            value = other > value ? other : value
          }
          column[participant] = value
        }
        var sum = 0.0
        for place in trim..<count - trim { sum += Double(column[place]) }
        return Float(sum / Double(count - 2 * trim))
      }
    }
    var sums = [UInt32](repeating: 0, count: order.statistics)
    for update in updates { sums = zip(sums, order.statistics(in: update)).map { $0 + $1 } }
    return Aggregate(mean: mean, counted: names, statisticSums: sums)
  }
}
