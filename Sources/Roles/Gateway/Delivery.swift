import RPC
import SiteClient

/// Decides which objects of one batch are sent again, and which are refused.
struct Delivery {
  /// The number of failures after which an object is refused, if no outage explains them.
  static let maximumFailures = 8

  private var pending: [SpoolEntry]
  private var failures: [UInt64: Int] = [:]
  /// The most objects in the next stream.
  private var width = Int.max

  init(_ batch: [SpoolEntry]) { pending = batch }

  /// The objects for the next stream; none if all are stored or refused.
  var next: [SpoolEntry] { Array(pending.prefix(width)) }

  mutating func finish(_ entries: [SpoolEntry]) {
    let numbers = Set(entries.map(\.number))
    pending.removeAll { numbers.contains($0.number) }
    if entries.contains(where: { $0.refusal != nil }) { width = .max }
  }

  /// Counts a failure, and returns whether the object is refused.
  ///
  /// - Parameters:
  ///   - suspects: the number of objects that may have caused the error. Shorter streams then find
  ///     that object, so that the rest of its series is not refused.
  ///   - siteWorks: other objects were stored meanwhile.
  mutating func refuses(
    _ entry: SpoolEntry, after error: RPCError, suspects: Int, siteWorks: Bool
  ) -> Bool {
    guard error.refusesObject || siteWorks || error.mayBeCausedByItem else { return false }
    guard suspects == 1 else {
      width = suspects / 2
      return false
    }
    failures[entry.number, default: 0] += 1
    return error.refusesObject || failures[entry.number] == Self.maximumFailures
  }
}
