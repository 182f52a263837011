/// Exact nearest-neighbour search in binary codes by Hamming distance.
///
/// Results are ordered by distance, then by identifier, so that they do not depend on the order of
/// insertion.
///
/// The index is a value: a copy is a snapshot that takes constant time and does not change later.
/// Readers search their snapshot on any thread while one writer changes its own copy. A change
/// copies only the small parts that a snapshot still shares.
public struct HammingIndex<ID: Comparable & Hashable & Sendable>: Sendable {
  /// One result of a search: an identifier and its Hamming distance.
  public struct Hit: Sendable, Hashable {
    public let id: ID
    /// The number of bits in which the result's code differs from the query.
    public let distance: Int
  }

  /// The identifiers of one code, and the slot of the code in ``codes``.
  private struct Posting: Sendable {
    var slot: Int
    var list: PostingList<ID>
  }

  /// The length of the codes in bits, 1 to 64.
  public let bitCount: Int

  private var codeByID = ShardedDictionary<ID, UInt64>()
  /// The distinct codes.
  private var codes: CodeSet
  /// Invariant: it has exactly the codes of `codes`, and lists each identifier of `codeByID` once.
  private var postings = ShardedDictionary<UInt64, Posting>()

  /// Creates an empty index for codes with 1 to 64 bits.
  package init(bitCount: Int, method: CodeSearchMethod = .automatic) {
    precondition((1...64).contains(bitCount), "codes of \(bitCount) bits")
    self.bitCount = bitCount
    codes = CodeSet(bitCount: bitCount, method: method)
  }

  /// The number of identifiers in the index.
  public var count: Int { codeByID.count }

  /// Stores an identifier under a code, and returns the code that it had before, if any. Throws if
  /// the code has more than ``bitCount`` bits.
  @discardableResult
  public mutating func insert(_ id: ID, code: UInt64) throws(HammingIndexError) -> UInt64? {
    try check(code)
    let old = codeByID.set(code, for: id)
    if old == code { return old }
    if let old { removePosting(id, code: old) }
    if !postings.modify(code, { $0.list.insert(id) }) {
      postings.set(Posting(slot: codes.insert(code), list: PostingList(id)), for: code)
    }
    return old
  }

  /// Removes an identifier. Returns its code, or nil if it was not in the index.
  @discardableResult
  public mutating func remove(_ id: ID) -> UInt64? {
    guard let code = codeByID.remove(id) else { return nil }
    removePosting(id, code: code)
    return code
  }

  private mutating func removePosting(_ id: ID, code: UInt64) {
    var emptySlot: Int?
    let exists = postings.modify(code) { posting in
      assert(
        posting.list.count > 1 || posting.list.first == id,
        "the code \(code) belongs to \(posting.list.first), not to \(id)")
      if posting.list.count == 1 { emptySlot = posting.slot } else { posting.list.remove(id) }
    }
    precondition(exists, "no identifier has the code \(code)")
    guard let emptySlot else { return }
    postings.remove(code)
    if let moved = codes.remove(code, slot: emptySlot) {
      let isKnown = postings.modify(moved) { $0.slot = emptySlot }
      assert(isKnown, "the code \(moved) moved to slot \(emptySlot), and has no identifiers")
    }
  }

  /// Returns the `limit` identifiers whose codes are nearest to `query`, or all if there are fewer.
  /// They are ordered by Hamming distance, then by identifier. Throws if `query` has more than
  /// ``bitCount`` bits.
  public func nearest(to query: UInt64, limit: Int) throws(HammingIndexError) -> [Hit] {
    precondition(limit >= 0, "a search for \(limit) identifiers")
    try check(query)
    if limit == 0 || count == 0 { return [] }
    var collector = NearestCollector<ID>(limit: min(limit, count), bitCount: bitCount)
    codes.search(query, bound: collector.bound) {
      collector.restart()
      return collector.bound
    } visitor: { code, distance in
      guard let posting = postings[code] else {
        preconditionFailure("the code \(code) is indexed and has no identifiers")
      }
      collector.offer(posting.list, distance: distance)
      return collector.bound
    }
    let hits = collector.finish()
    assert(
      hits.count == min(limit, count),
      "\(hits.count) hits for a limit of \(limit) among \(count) identifiers")
    return hits
  }

  private func check(_ code: UInt64) throws(HammingIndexError) {
    if bitCount < 64 && code >> UInt64(bitCount) != 0 {
      throw .codeTooLong(code: code, bitCount: bitCount)
    }
  }
}
