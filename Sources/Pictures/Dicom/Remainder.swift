import Base

/// The difference between an original file and its pseudonymised form.
enum Remainder {
  private static let version: UInt8 = 1

  /// Returns nil if the result would be too large to apply.
  ///
  /// - Parameter shared: ascending ranges of the original that the other file has, `movedBy` later.
  static func make(of original: [UInt8], shared: [Range<Int>], movedBy: Int) -> [UInt8]? {
    let size = shared.reduce(original.count + 24) { $0 + 24 - $1.count }
    guard size <= Deflate.maximumBytes else { return nil }
    var (steps, position) = ([UInt8](), 0)
    for range in shared + [original.count..<original.count] {
      steps.append(bigEndian: Int64(range.lowerBound - position))
      steps.append(bigEndian: Int64(range.isEmpty ? 0 : range.lowerBound + movedBy))
      steps.append(bigEndian: Int64(range.count))
      steps += original[position..<range.lowerBound]
      position = range.upperBound
    }
    return [version] + sha256(original) + Deflate.compress(steps)
  }

  static func apply(_ remainder: [UInt8], to file: [UInt8]) -> [UInt8]? {
    guard remainder.count > 33, remainder[0] == version else { return nil }
    let (steps, failure) = Deflate.expand(remainder[33...], limit: Deflate.maximumBytes)
    guard failure == nil else { return nil }
    var (original, position, copied) = ([UInt8](), 0, 0)
    original.reserveCapacity(file.count + steps.count)
    while position < steps.count {
      guard let own = Int(bigEndian: steps, at: position),
        let offset = Int(bigEndian: steps, at: position + 8),
        let count = Int(bigEndian: steps, at: position + 16), min(own, offset, count) >= 0,
        own <= steps.count - position - 24, count <= file.count - max(offset, copied)
      else { return nil }
      position += 24 + own
      copied += count
      original += steps[position - own..<position]
      original += file[offset..<offset + count]
    }
    return sha256(original)[...] == remainder[1..<33] ? original : nil
  }
}
