/// How a ``HammingIndex`` searches its codes. All methods give the same result; tests select each
/// of them.
package enum CodeSearchMethod: Sendable, CaseIterable {
  /// Looks up parts of the query's code in hash tables (multi-index hashing), and changes to
  /// comparing all codes when that is faster.
  case automatic
  case tablesOnly
  case scanOnly
}

/// A set of distinct codes, searched by multi-index hashing (Norouzi, Punjani and Fleet, 2014) or
/// by a linear scan, whichever is faster.
///
/// A code is cut into m substrings of at most 16 bits, and each substring has a table. If two codes
/// differ in at most m a + j bits, then either one of their substrings 0 to j differs in at most a
/// bits, or one of the others in at most a - 1. So the search visits the tables with growing a, and
/// stops when this bound reaches the distance of the k-th hit.
///
/// The set does not know the identifiers of a code. So these loops are compiled once and not for
/// each type.
struct CodeSet: Sendable {
  /// How far a search must continue.
  struct Bound {
    /// Codes at a greater distance are irrelevant.
    var radius: Int
    /// Whether enough results were found within ``radius``.
    var isFull: Bool
  }

  /// Receives a code that may belong to the result, and returns the bound for the rest of the
  /// search.
  typealias Visitor = (_ code: UInt64, _ distance: Int) -> Bound

  /// The cost of visiting a bucket and comparing one of its codes, in units of one code of a scan.
  /// A bucket is a miss in every cache, while a scan streams through memory. Measured with a
  /// million codes.
  private static var bucketCost: Int { 1500 }
  private static var candidateCost: Int { 8 }

  private struct Substring: Sendable {
    let shift: UInt64
    let width: Int
    func key(of code: UInt64) -> Int { Int(code >> shift & (1 << UInt64(width) - 1)) }
  }

  private let method: CodeSearchMethod
  private let substrings: [Substring]
  private let masks: [MaskTable]
  /// Every code, by each of its substrings.
  private var tables: [BucketTable<[UInt64]>]
  /// Every code once.
  private var codes = CodeArray()

  init(bitCount: Int, method: CodeSearchMethod) {
    self.method = method
    let count = (bitCount + 15) / 16
    var substrings: [Substring] = []
    var shift = 0
    for index in 0..<count {
      let width = bitCount / count + (index < bitCount % count ? 1 : 0)
      substrings.append(Substring(shift: UInt64(shift), width: width))
      shift += width
    }
    self.substrings = substrings
    self.masks = substrings.map { MaskTable(width: $0.width) }
    self.tables = substrings.map { BucketTable(width: $0.width) }
  }

  /// Adds a code that is not in the set. Returns its slot, which is valid until the code is moved.
  mutating func insert(_ code: UInt64) -> Int {
    for index in substrings.indices {
      tables[index].modify(substrings[index].key(of: code)) { bucket in
        if bucket == nil { bucket = [code] } else { bucket?.append(code) }
      }
    }
    return codes.append(code)
  }

  /// Removes a code with the given slot. Returns the code that moved into the slot, if any.
  mutating func remove(_ code: UInt64, slot: Int) -> UInt64? {
    for index in substrings.indices {
      tables[index].modify(substrings[index].key(of: code)) { bucket in
        assert(
          bucket?.count != 1 || bucket?.first == code,
          "the only code of a bucket is \(bucket?.first ?? 0), not \(code)")
        if bucket?.count == 1 { bucket = nil } else { bucket?.removeAll { $0 == code } }
      }
    }
    return codes.remove(slot: slot)
  }

  /// Passes all codes within a bound to `visitor`, each once, in no particular order. The visitor
  /// narrows the bound.
  ///
  /// Calls `restart` at most once, if the tables turn out to be slower than a scan and the search
  /// starts again. It must discard what the visitor has received, and return the initial bound.
  func search(_ query: UInt64, bound: Bound, restart: () -> Bound, visitor: Visitor) {
    let budget: Int
    switch method {
    case .automatic: budget = codes.count / 2
    case .tablesOnly: budget = .max
    case .scanOnly: budget = 0
    }
    if searchTables(query, bound: bound, budget: budget, visitor: visitor) { return }
    codes.scan(query, radius: restart().radius) { visitor($0, $1).radius }
  }

  /// Searches the tables. Returns false if they exceed their budget: there are few codes, the codes
  /// are clustered, or the nearest ones are far away. The visitor has received some of the codes
  /// then.
  private func searchTables(
    _ query: UInt64, bound: Bound, budget: Int, visitor: Visitor
  ) -> Bool {
    var bound = bound
    var budget = budget
    for radius in 0...16 {
      for table in substrings.indices where radius <= substrings[table].width {
        let key = substrings[table].key(of: query)
        for mask in masks[table].masks(radius: radius) {
          budget -= 1
          if budget < 0 { return false }
          guard let bucket = tables[table][key ^ Int(mask)] else { continue }
          budget -= Self.bucketCost + Self.candidateCost * bucket.count
          if budget < 0 { return false }
          for code in bucket {
            let difference = code ^ query
            let distance = difference.nonzeroBitCount
            if distance <= bound.radius, isFirstVisit(difference, table: table, radius: radius) {
              bound = visitor(code, distance)
            }
          }
        }
        // The search has visited all codes up to this distance.
        let complete = substrings.count * radius + table
        if bound.isFull && bound.radius <= complete { return true }
      }
    }
    return true
  }

  /// Whether no bucket visited earlier contained the code. This follows from the code alone, so
  /// that a search needs no marks, and several searches can use one snapshot.
  private func isFirstVisit(_ difference: UInt64, table: Int, radius: Int) -> Bool {
    for index in substrings.indices where index != table {
      let other = substrings[index].key(of: difference).nonzeroBitCount
      if other < radius || (other == radius && index < table) { return false }
    }
    return true
  }
}
