import Base

/// Makes and applies remainders: the difference between an original file and its pseudonymised form
/// for other sites.
public enum Remainder {
  /// A range of the original file whose bytes the pseudonymised file has too, and their offset
  /// there.
  package typealias Shared = (range: Range<Int>, offset: Int)

  private static let version: UInt8 = 3
  private static let stepBytes = 24

  /// Returns the remainder of a file: the compressed bytes that its pseudonymised form lacks, with
  /// which ``apply(_:to:)`` rebuilds the original. Returns nil if they exceed 128 MiB
  /// (`Deflate.maximumBytes`) before compression.
  ///
  /// - Parameter shared: the ranges of `original` that the pseudonymised file has too, ascending.
  package static func make(of original: [UInt8], shared: [Shared]) -> [UInt8]? {
    let size = shared.reduce(original.count + stepBytes) { $0 + stepBytes - $1.range.count }
    guard size <= Deflate.maximumBytes else { return nil }
    var steps = [UInt8]()
    var position = 0
    for (range, offset) in shared + [(original.count..<original.count, 0)] {
      steps.append(bigEndian: Int64(range.lowerBound - position))
      steps.append(bigEndian: Int64(range.isEmpty ? 0 : offset))
      steps.append(bigEndian: Int64(range.count))
      steps += original[position..<range.lowerBound]
      position = range.upperBound
    }
    return [version] + Deflate.compress(steps)
  }

  /// Rebuilds an original file from its pseudonymised form `file` and its remainder (the bytes that
  /// this form lacks). Returns nil if the remainder is malformed. The caller must verify the
  /// original's digest.
  public static func apply(_ remainder: [UInt8], to file: [UInt8]) -> [UInt8]? {
    guard let steps = steps(of: remainder) else { return nil }
    var original = [UInt8]()
    var position = 0
    var copied = 0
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

  /// Returns the start of an original file from its remainder alone (the bytes that its
  /// pseudonymised form lacks). The result ends before the first byte that both forms share, which
  /// for DICOM is the first pixel. Returns nil if the remainder is malformed.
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
