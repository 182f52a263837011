import Base
import Glibc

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
    original.reserveCapacity(file.count + steps.count)
    return follow(steps, in: file) { original += $0 } ? original : nil
  }

  /// Whether ``apply(_:to:)`` gives exactly `original`. It makes no copy of the file.
  public static func rebuilds(_ original: [UInt8], with remainder: [UInt8], from file: [UInt8])
    -> Bool
  {
    guard let steps = steps(of: remainder) else { return false }
    var rest = original[...]
    var isEqual = true
    let isWellFormed = follow(steps, in: file) { piece in
      isEqual = isEqual && piece.hasBytes(of: rest.prefix(piece.count))
      rest = rest.dropFirst(piece.count)
    }
    return isWellFormed && isEqual && rest.isEmpty
  }

  /// Passes the pieces of the original to `take`, in order. Returns false if a step is malformed.
  private static func follow(_ steps: [UInt8], in file: [UInt8], take: (ArraySlice<UInt8>) -> Void)
    -> Bool
  {
    var position = 0
    var copied = 0
    while position < steps.count {
      guard let own = Int(bigEndian: steps, at: position),
        let offset = Int(bigEndian: steps, at: position + 8),
        let count = Int(bigEndian: steps, at: position + 16), min(own, offset, count) >= 0,
        own <= steps.count - position - stepBytes, count <= file.count - max(offset, copied)
      else { return false }
      position += stepBytes + own
      copied += count
      take(steps[position - own..<position])
      take(file[offset..<offset + count])
    }
    return true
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

extension ArraySlice<UInt8> {
  /// Compares bytes with memcmp(3), because `==` compares byte by byte.
  package func hasBytes(of other: Self) -> Bool {
    withUnsafeBytes { own in
      other.withUnsafeBytes { other in
        guard own.count == other.count else { return false }
        guard let first = own.baseAddress, let second = other.baseAddress else { return true }
        return memcmp(first, second, own.count) == 0
      }
    }
  }
}
