/// Arranges a list of results like a differential diagnosis: it divides the list's places among the
/// plausible values of a label (docs/design/search.md#learning-from-labels).
public struct Differential<Case> {
  /// The facts about a case that decide its place in a list of results that is grouped by a label.
  public struct Facts {
    let unit: UInt64
    let value: String?
    let isCopy: Bool
    let standsOut: Bool

    /// Creates the facts that decide where one search result goes in a list that is grouped by a
    /// label.
    ///
    /// - Parameters:
    ///   - unit: the number of the result's patient or series. Only one result of each is listed.
    ///   - value: the result's value of the label, or nil if it has none that the head knows.
    ///   - isCopy: whether the result is the query's own picture; see ``Match/isCopy``.
    ///   - standsOut: whether the result is much nearer to the query than those of other patients.
    public init(unit: UInt64, value: String?, isCopy: Bool, standsOut: Bool) {
      self.unit = unit
      self.value = value
      self.isCopy = isCopy
      self.standsOut = standsOut
    }
  }

  public typealias Group = (value: String, cases: [Case])
  /// One entry of a grouped list of search results: the result, and the label value of the group in
  /// which it is shown. `group` is empty for a result that is in no group, and is listed only for
  /// its similarity to the query.
  public typealias Place = (item: Case, group: String)

  private let nearest: [Case]
  private let facts: (Case) -> Facts

  /// The most label values, such as diagnoses, for which a search looks up a separate group of
  /// results when a head finds them plausible for the query. Each lookup scans all pictures.
  /// Grouping the results of an ordinary ranking by their own labels has no such limit.
  public static var maximumGroups: Int { 10 }

  /// Prepares to group the results of a search by the values of a label; see ``places(_:among:)``.
  ///
  /// - Parameters:
  ///   - nearest: the ranking without labels, with one result for each patient or series.
  ///   - facts: a function that returns a result's label value and the other ``Facts`` about it.
  public init(nearest: [Case], facts: @escaping (Case) -> Facts) {
    self.nearest = nearest
    self.facts = facts
  }

  /// Returns the search results in the order to show:
  /// 1. Copies of the query picture.
  /// 2. One group for each label value. The groups get results in turn, until parts 1 to 3 have
  ///    `count` results together.
  /// 3. Results among the nearest `count` that have no value that the head knows, or that are much
  ///    nearer than the others and fit no group. They take at most about a third of the places.
  /// 4. The rest of the ranking, also beyond `count`.
  ///
  /// - Parameter plausible: the label values that a head finds plausible for the query, each with
  ///   the nearest results that have it. If it is empty, the first `count` results of the ranking
  ///   are grouped by their own values.
  public func places(_ count: Int, among plausible: [Group]) -> [Place] {
    var taken: Set<UInt64> = []
    func take(_ item: Case) -> Bool { taken.insert(facts(item).unit).inserted }
    let copies = nearest.prefix(count).prefix { facts($0).isCopy }.filter(take)
    let first = nearest.prefix(count).dropFirst(copies.count)
    let groups = plausible.isEmpty ? grouped(first) : plausible
    // The head knows nothing about unlabelled cases and rare values, and may misjudge a copy.
    let others = first.filter { item in
      let facts = facts(item)
      return facts.value == nil || facts.standsOut && !groups.contains { $0.value == facts.value }
    }.prefix((first.count + 1) / 3).filter(take)
    var queues = groups.map { $0.cases[...] }
    var chosen = groups.map { _ in [Place]() }
    while taken.count < count, queues.contains(where: { !$0.isEmpty }) {
      for at in groups.indices where taken.count < count {
        queues[at] = queues[at].drop { !take($0) }
        if let next = queues[at].popFirst() { chosen[at].append((next, groups[at].value)) }
      }
    }
    let rest: [Place] = (others + nearest.filter(take)).map { ($0, "") }
    return copies.map { ($0, "") } + Array(chosen.joined()) + rest
  }

  private func grouped(_ cases: ArraySlice<Case>) -> [Group] {
    var seen: Set<String> = []
    return cases.compactMap { facts($0).value }.filter { seen.insert($0).inserted }.map { value in
      (value, cases.filter { facts($0).value == value })
    }
  }
}
