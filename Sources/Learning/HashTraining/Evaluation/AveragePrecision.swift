/// Functions that compute the average precision of the first k results of a ranking. This score,
/// from 0 to 1, is high if the relevant results come first.
///
/// It is the sum of the precisions at the ranks of the relevant results, divided by a count. The
/// caller of ``ranked(_:at:relevant:_:)`` chooses that count with a ``Convention``: `hashing` is
/// the number of relevant results among the first k, and `retrieval` is the smaller of k and the
/// number of all relevant items. ``tied(_:at:relevant:)`` always uses the latter.
public enum AveragePrecision {
  /// The number by which the average precision of the first k results divides its sum of
  /// precisions: the relevant items among these results (`hashing`), or all relevant items but at
  /// most k (`retrieval`).
  public enum Convention: String, Sendable, CaseIterable {
    /// Average precision divides its sum of precisions by the number of relevant items among the
    /// first k results, as papers on deep hashing do. It is 0 if there are none.
    case hashing
    /// Average precision of the first k results divides its sum of precisions by the smaller of k
    /// and the number of all relevant items, as is usual in information retrieval.
    case retrieval
  }

  /// Returns the average precision of the first `k` items of a ranking.
  ///
  /// `relevance` says whether each item is relevant, in the order of the ranking. `relevant` is the
  /// number of relevant items in the database. `convention` chooses the divisor of the sum of
  /// precisions; the result is 0 if that divisor is 0.
  public static func ranked(
    _ relevance: some Sequence<Bool>, at k: Int, relevant: Int, _ convention: Convention
  ) -> Double {
    var hits = 0
    var sum = 0.0
    var place = 0
    for isRelevant in relevance {
      if place == k { break }
      place += 1
      if isRelevant {
        hits += 1
        sum += Double(hits) / Double(place)
      }
    }
    let divisor = convention == .hashing ? hits : min(relevant, k)
    return divisor == 0 ? 0 : sum / Double(divisor)
  }

  /// Returns the expected average precision at `k` over all orders of items with equal distance
  /// (McSherry and Najork, ECIR 2008), with the smaller of `k` and `relevant` as the divisor.
  ///
  /// `groups` has the numbers of items and of relevant items at each distance, the nearest first.
  /// `relevant` is the number of relevant items in the database.
  public static func tied(
    _ groups: some Sequence<(items: Int, relevant: Int)>, at k: Int, relevant: Int
  ) -> Double {
    let divisor = min(relevant, k)
    if divisor == 0 { return 0 }
    var before = 0
    var hits = 0
    var sum = 0.0
    for group in groups {
      if before >= k { break }
      if group.relevant > 0 {
        let share = Double(group.relevant) / Double(group.items)
        // The expected number of hits before an item grows linearly within the group.
        let slope =
          group.items > 1 ? Double(group.relevant - 1) / Double(group.items - 1) : 0
        for item in 0..<min(group.items, k - before) {
          sum += share * (Double(hits + 1) + Double(item) * slope) / Double(before + item + 1)
        }
      }
      before += group.items
      hits += group.relevant
    }
    return sum / Double(divisor)
  }
}
