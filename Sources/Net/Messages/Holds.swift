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
  /// The most studies of one order. A longer list takes several orders.
  public static let studiesInOrder = 1000
  /// The most orders of one list, and the most that may be unfinished in a cluster. Each takes
  /// 18 KB of the key store.
  public static let maximumOrders = 500
  /// The most studies that one decision erases.
  public static let maximumStudies = studiesInOrder * maximumOrders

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

  /// Returns the digest of a whole list. Its beginning is the list's code.
  public static func digest(of orders: [ErasureOrder]) -> [UInt8] {
    orders.count == 1 ? orders[0].dueDigest : digest(of: orders.map(\.dueDigest))
  }

  /// Returns the ids of the studies that these erasures have taken, one in each line. The receipt
  /// of a long list has the SHA-256 of this text.
  public static func text(ofStudiesIn erasures: [Erasure]) -> [UInt8] {
    erasures.filter { $0.outcome?.isRefused != true }.flatMap { $0.order?.subjectIDs ?? [] }
      .flatMap { Array(($0.hex + "\n").utf8) }
  }
}
