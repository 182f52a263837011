import Base

/// What masters and owners must agree on about legal holds (docs/formats/rows.md#holds-and-rules).
public enum Holds {
  /// Returns the token by which a hold covers an id or a token. It differs from that name, so that
  /// the lookups of uploads do not get the rows of holds.
  public static func token(for name: [UInt8]) -> [UInt8] {
    Array(sha256(Array("SFMedIR/hold/1 ".utf8) + name).prefix(ObjectLimits.tokenBytes))
  }
}

/// The digests that bind an erasure to the studies as officers have seen them listed.
public enum DueList {
  /// The most studies that one decision erases.
  public static let maximumStudies = 1000

  /// Returns the mark of a study.
  ///
  /// - Parameters:
  ///   - study: the id of the study.
  ///   - patient: the id of its patient.
  ///   - visible: the number of its files that are not removed.
  ///   - kept: the number of its files, with those that can be restored.
  public static func mark(study: [UInt8], patient: [UInt8], visible: Int, kept: Int) -> [UInt8] {
    Array(sha256(study + patient + Array(" \(visible) \(kept)".utf8)).prefix(16))
  }

  /// Returns the value of `ErasureOrder.dueDigest` for the marks of its studies, in any order.
  public static func digest(of marks: [[UInt8]]) -> [UInt8] {
    Array(sha256(Array(marks.sorted { $0.lexicographicallyPrecedes($1) }.joined())).prefix(16))
  }
}
