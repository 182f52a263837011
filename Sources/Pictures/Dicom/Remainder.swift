import Base

/// The difference between an original file and its form for other sites.
public enum Remainder {
  /// A range of the original that the other file has at this offset.
  package typealias Shared = (range: Range<Int>, offset: Int)

  private static let version: UInt8 = 3
  private static let stepBytes = 24

  /// Returns nil if the result would be too large to apply.
  ///
  /// - Parameter shared: in ascending order.
  package static func make(of original: [UInt8], shared: [Shared]) -> [UInt8]? {
    let size = shared.reduce(original.count + stepBytes) { $0 + stepBytes - $1.range.count }
    guard size <= Deflate.maximumBytes else { return nil }
    var (steps, position) = ([UInt8](), 0)
    for (range, offset) in shared + [(original.count..<original.count, 0)] {
      steps.append(bigEndian: Int64(range.lowerBound - position))
      steps.append(bigEndian: Int64(range.isEmpty ? 0 : offset))
      steps.append(bigEndian: Int64(range.count))
      steps += original[position..<range.lowerBound]
      position = range.upperBound
    }
    return [version] + Deflate.compress(steps)
  }

  /// Rebuilds the original. The caller must verify its digest.
  public static func apply(_ remainder: [UInt8], to file: [UInt8]) -> [UInt8]? {
    guard let steps = steps(of: remainder) else { return nil }
    var (original, position, copied) = ([UInt8](), 0, 0)
    original.reserveCapacity(file.count + steps.count)
    while position < steps.count {
      guard let own = Int(bigEndian: steps, at: position),
        let offset = Int(bigEndian: steps, at: position + 8),
        let count = Int(bigEndian: steps, at: position + 16), min(own, offset, count) >= 0,
        own <= steps.count - position - stepBytes, count <= file.count - max(offset, copied)
      else { return nil }
      position += stepBytes + own
      copied += count
      original += steps[position - own..<position]
      original += file[offset..<offset + count]
    }
    return original
  }

  /// The original up to its first shared byte. For DICOM, that is the first pixel.
  public static func header(_ remainder: [UInt8]) -> [UInt8]? {
    guard let steps = steps(of: remainder), let own = Int(bigEndian: steps, at: 0), own >= 0 else {
      return nil
    }
    return Array(steps.dropFirst(stepBytes).prefix(own))
  }

  private static func steps(of remainder: [UInt8]) -> [UInt8]? {
    guard remainder.count > 1, remainder[0] == version else { return nil }
    let (steps, failure) = Deflate.expand(remainder[1...], limit: Deflate.maximumBytes)
    return failure == nil ? steps : nil
  }
}
