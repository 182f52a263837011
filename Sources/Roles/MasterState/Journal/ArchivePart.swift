import Base

/// One of several equal parts into which the check of an archive is divided. Each object, row and
/// segment file belongs to exactly one part.
package struct ArchivePart: Sendable {
  private let number: UInt64
  private let count: UInt64

  /// Parses a text such as "3/12", which means the third of twelve parts.
  package init?(_ text: String) {
    let numbers = text.split(separator: "/", omittingEmptySubsequences: false).map {
      UInt64($0) ?? 0
    }
    guard numbers.count == 2, numbers[0] >= 1, numbers[0] <= numbers[1] else { return nil }
    number = numbers[0]
    count = numbers[1]
  }

  /// Returns whether the part has the item with this random id.
  ///
  /// - Parameter offset: the number of an item among several that share the id.
  package func covers(_ id: [UInt8], offset: UInt64 = 0) -> Bool {
    ((UInt64(bigEndian: id, at: 8) ?? 0) &+ offset) % count == number - 1
  }
}
