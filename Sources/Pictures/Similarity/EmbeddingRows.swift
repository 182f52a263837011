import CKernels

/// The embeddings of the entries of one chunk, without gaps, because most slices have none.
struct EmbeddingRows: Sendable {
  /// The embeddings, in the shape [row][768].
  private var values: [Int8] = []
  private var scales: [Float] = []
  /// Invariant: `entries[rows[entry]] == entry` for each entry that has a row.
  private var entries: [UInt16] = []
  private var rows: [UInt16] = []
  private static let none = UInt16.max

  var count: Int { entries.count }

  private func range(_ row: Int) -> Range<Int> {
    row * Embedding.count..<(row + 1) * Embedding.count
  }

  subscript(entry: Int) -> Embedding? {
    get {
      guard entry < rows.count, rows[entry] != Self.none else { return nil }
      let row = Int(rows[entry])
      return Embedding(values: Array(values[range(row)]), scale: scales[row])
    }
    set {
      if entry < rows.count, rows[entry] != Self.none { remove(entry) }
      guard let newValue else { return }
      if entry >= rows.count { rows += repeatElement(Self.none, count: entry + 1 - rows.count) }
      rows[entry] = UInt16(count)
      entries.append(UInt16(entry))
      scales.append(newValue.scale)
      values += newValue.values
    }
  }

  /// Moves the last row into the gap.
  private mutating func remove(_ entry: Int) {
    let row = Int(rows[entry])
    let last = count - 1
    values.replaceSubrange(range(row), with: Array(values[range(last)]))
    scales[row] = scales[last]
    entries[row] = entries[last]
    rows[Int(entries[row])] = UInt16(row)
    rows[entry] = Self.none
    values.removeLast(Embedding.count)
    scales.removeLast()
    entries.removeLast()
  }

  @inline(__always) func forEachDistance(
    to query: Embedding, _ visit: (_ entry: Int, Float) -> Void
  ) {
    withUnsafeTemporaryAllocation(of: Int32.self, capacity: max(1, count)) { products in
      sfmedir_embedding_products(values, count, query.values, products.baseAddress!)
      for row in 0..<count {
        visit(Int(entries[row]), max(0, 2 - 2 * Float(products[row]) * scales[row] * query.scale))
      }
    }
  }
}
