/// The identifiers of one code, in ascending order. Never empty.
///
/// Hash codes are clustered: a quarter of all images may have the same code. In an ordered list,
/// the k smallest identifiers are the first k. The list consists of leaves of limited size, so that
/// an insertion moves, and copy-on-write copies, only one leaf. A single identifier, the usual case
/// of long codes, needs no allocation.
struct PostingList<ID: Comparable & Hashable & Sendable>: Sendable {
  /// The most identifiers in a leaf. A full leaf is split in half.
  static var maximumLeafCount: Int { 512 }

  /// The smallest identifier.
  private(set) var first: ID
  /// All identifiers but the first, in ascending order. No leaf is empty.
  private var leaves: [[ID]] = []
  private(set) var count = 1

  init(_ id: ID) { first = id }

  /// Adds an identifier that is not in the list.
  mutating func insert(_ id: ID) {
    var id = id
    assert(id != first, "\(id) is in the list already")
    if id < first { swap(&id, &first) }
    count += 1
    guard !leaves.isEmpty else {
      leaves.append([id])
      return
    }
    let leaf = leafIndex(for: id)
    let position = Self.position(of: id, in: leaves[leaf])
    assert(
      position == leaves[leaf].count || leaves[leaf][position] != id,
      "\(id) is in the list already")
    leaves[leaf].insert(id, at: position)
    if leaves[leaf].count > Self.maximumLeafCount {
      let half = leaves[leaf].count / 2
      let upper = Array(leaves[leaf][half...])
      leaves[leaf].removeSubrange(half...)
      leaves.insert(upper, at: leaf + 1)
    }
  }

  /// Removes an identifier that is in the list. The last one cannot be removed.
  mutating func remove(_ id: ID) {
    precondition(count > 1, "the last identifier of a list goes with the list")
    count -= 1
    if id == first {
      first = leaves[0].removeFirst()
      if leaves[0].isEmpty { leaves.removeFirst() }
      return
    }
    let leaf = leafIndex(for: id)
    let position = Self.position(of: id, in: leaves[leaf])
    precondition(
      position < leaves[leaf].count && leaves[leaf][position] == id, "\(id) is not in the list")
    leaves[leaf].remove(at: position)
    if leaves[leaf].isEmpty { leaves.remove(at: leaf) }
  }

  /// Appends the smallest identifiers in ascending order.
  /// - Parameter wanted: at least 1, at most ``count``.
  func append(first wanted: Int, to ids: inout [ID]) {
    assert(wanted >= 1 && wanted <= count, "\(wanted) of \(count) identifiers are wanted")
    ids.append(first)
    var rest = wanted - 1
    for leaf in leaves where rest > 0 {
      ids += leaf.prefix(rest)
      rest -= min(rest, leaf.count)
    }
    assert(rest == 0, "the leaves lack \(rest) of \(count) identifiers")
  }

  /// Returns the leaf that contains `id` or has to take it: the last one that does not begin after
  /// it.
  private func leafIndex(for id: ID) -> Int {
    var low = 0
    var high = leaves.count
    while high - low > 1 {
      let middle = (low + high) / 2
      if id < leaves[middle][0] { high = middle } else { low = middle }
    }
    return low
  }

  /// Returns the number of identifiers in the leaf that are smaller than `id`.
  private static func position(of id: ID, in leaf: [ID]) -> Int {
    var low = 0
    var high = leaf.count
    while low < high {
      let middle = (low + high) / 2
      if leaf[middle] < id { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
