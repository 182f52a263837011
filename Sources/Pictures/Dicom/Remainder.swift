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
    guard let layout = Layout(remainder, fileBytes: file.count) else { return nil }
    var original = [UInt8]()
    original.reserveCapacity(file.count + layout.steps.count)
    let isValid = layout.forEachStep { own, shared in
      original += own
      original += file[shared]
    }
    return isValid ? original : nil
  }

  /// The places of an original file's bytes: in its remainder, or in its pseudonymised form.
  public struct Layout: Sendable {
    fileprivate let steps: [UInt8]
    private let fileBytes: Int

    /// Expands a remainder, or returns nil if that fails. `fileBytes` is the size of the
    /// pseudonymised form.
    public init?(_ remainder: [UInt8], fileBytes: Int) {
      guard let steps = Remainder.steps(of: remainder) else { return nil }
      self.steps = steps
      self.fileBytes = fileBytes
    }

    /// Returns a range of the original file, or nil if the remainder is malformed or the file ends
    /// before the range does. `read` returns a range of the pseudonymised form.
    public func bytes(_ range: Range<Int>, read: FrameLocator.Read) async throws -> [UInt8]? {
      var wanted: [(own: ArraySlice<UInt8>, shared: Range<Int>)] = []
      var position = 0
      func part(of source: Range<Int>) -> Range<Int> {
        let shift = source.lowerBound - position
        position += source.count
        return (range.lowerBound + shift..<range.upperBound + shift).clamped(to: source)
      }
      let isValid = forEachStep { own, shared in
        let step = (own: own[part(of: own.indices)], shared: part(of: shared))
        if !step.own.isEmpty || !step.shared.isEmpty { wanted.append(step) }
      }
      guard isValid, range.upperBound <= position else { return nil }
      var bytes: [UInt8] = []
      for (own, shared) in wanted {
        bytes += own
        if !shared.isEmpty { bytes += try await read(shared) }
      }
      return bytes
    }

    /// Calls `take` with each run of the remainder's own bytes, and the range of the pseudonymised
    /// form that follows it. Returns false if the remainder is malformed.
    fileprivate func forEachStep(_ take: (ArraySlice<UInt8>, Range<Int>) -> Void) -> Bool {
      var position = 0
      var copied = 0
      while position < steps.count {
        guard let own = Int(bigEndian: steps, at: position),
          let offset = Int(bigEndian: steps, at: position + 8),
          let count = Int(bigEndian: steps, at: position + 16), min(own, offset, count) >= 0,
          own <= steps.count - position - stepBytes, count <= fileBytes - max(offset, copied)
        else { return false }
        position += stepBytes + own
        copied += count
        take(steps[position - own..<position], offset..<offset + count)
      }
      return true
    }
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
