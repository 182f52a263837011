import Base
import Messages
import SiteMessages

extension KeptOut: TypedValue {
  /// What a former cluster of the site has kept out (docs/design/archive.md#another-cluster). No
  /// undo ends it, because only officers lift an erasure.
  public static let rowType = RowType(15, of: Self.self, effect: .tombstone, history: .none)

  /// The row that lists the keys of all imported parts.
  public static let keysRow = rowType.name(for: [])

  /// The ids and tokens by which the part is found.
  public var names: [[UInt8]] {
    erased.map(\.name) + objections + instances.map(\.instanceToken) + wholes.map(\.rowID)
  }

  /// Creates the part for a row of this site with tombstones or with an imported part. Returns nil
  /// if the row keeps nothing out.
  ///
  /// - Parameter key: the key of the site's ids.
  public init?(row id: [UInt8], type: UInt32, value: [UInt8], key: [UInt8]) {
    if type == Self.rowType.number, let part = try? KeptOut(decoding: value) {
      self = part
    } else if type == Tombstones.rowType.number, let own = try? Tombstones(decoding: value) {
      self.init(key: key, instances: own.instances)
      // The digest of the pixels begins in the reader, which has only the key of its own site.
      for at in instances.indices { instances[at].version?.pixels = [] }
      let time = own.removedAtMilliseconds
      if time > 0 { wholes = [WholeRemoval(rowID: id, atMilliseconds: time)] }
    } else {
      return nil
    }
    if names.isEmpty { return nil }
  }
}
