/// Shares the places of a list among the plausible values of a label (docs/design/heads.md).
public struct Differential<Case> {
  /// What the arrangement needs to know about a case.
  public struct Facts {
    let unit: UInt64
    let value: String?
    let isCopy: Bool
    let standsOut: Bool

    /// - Parameters:
    ///   - unit: its patient or its series. Each gets one place.
    ///   - value: nil if it has none that the head knows.
    public init(unit: UInt64, value: String?, isCopy: Bool, standsOut: Bool) {
      self.unit = unit
      self.value = value
      self.isCopy = isCopy
      self.standsOut = standsOut
    }
  }

  public typealias Group = (value: String, cases: [Case])
  /// The group is empty if only the case's appearance counts.
  public typealias Place = (item: Case, group: String)

  private let nearest: [Case]
  private let facts: (Case) -> Facts

  /// Each group costs a scan.
  public static var maximumGroups: Int { 10 }

  /// - Parameter nearest: the ranking without labels, one case for each unit.
  public init(nearest: [Case], facts: @escaping (Case) -> Facts) {
    self.nearest = nearest
    self.facts = facts
  }

  /// Returns copies of the query, the groups, and the near cases that the head cannot judge. The
  /// rest of the ranking follows, also beyond `count`.
  ///
  /// - Parameter plausible: with their nearest cases. If it is empty, the first `count` cases of
  ///   the ranking form the groups.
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
