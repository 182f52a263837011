import Cases
import Messages
import SiteMessages

/// Divides people into the parts of a data set (docs/use/datasets.md#the-split).
package struct PersonSplit: Sendable {
  package struct Person: Sendable {
    /// The number of the person's cases with each value of the target; "" for those without one.
    package var cases: [String: Int] = [:]
    /// The parts that the person had in the last version that had them. A merge gives several.
    package var former: Set<DatasetSplit> = []
    /// A random number, which orders people with equally many cases.
    package var lot: UInt64

    package init(lot: UInt64) { self.lot = lot }
  }

  /// Two people who should be in one part.
  package struct Link: Sendable {
    package enum Strength: Sendable {
      /// The link holds even if a person must leave their former part for it.
      case certain
      /// These hold only while their group stays small, so that false ones cannot chain all people.
      case probable, doubtful
    }

    let one: Int
    let other: Int
    let strength: Strength

    package init(_ one: Int, _ other: Int, _ strength: Strength = .certain) {
      self.one = one
      self.other = other
      self.strength = strength
    }
  }

  /// The part of each person.
  package private(set) var parts: [DatasetSplit]
  /// The number of people who are linked with others.
  package private(set) var joined = 0
  /// The number of people who have left a former part.
  package private(set) var moved = 0

  /// People who must stay together.
  private struct Group {
    var members: [Int] = []
    /// The number of their cases in each stratum.
    var cases: [Int: Double] = [:]
    var size = 0
    var former: DatasetSplit?
    var lot = UInt64.max
  }

  /// Values with fewer cases are one stratum. Each alone would always go to the largest part.
  private static let rareBelow = 4

  /// - Parameters:
  ///   - links: the strongest first.
  ///   - shares: the percentages of the parts, of which at least one is not 0.
  package init(_ people: [Person], links: [Link], shares: [UInt32]) {
    parts = Array(repeating: .train, count: people.count)
    let (groups, totals) = Self.groups(of: people, links: links)
    var counts = Array(repeating: Array(repeating: 0.0, count: totals.count), count: shares.count)
    var sizes = Array(repeating: 0.0, count: shares.count)
    for group in groups {
      let strata = group.cases.sorted { $0.key < $1.key }
      // The rule of Sainte-Laguë: the part that is furthest below its share gets the group.
      func fullness(_ part: Int) -> (Double, Double) {
        let sum = strata.reduce(0.0) {
          $0 + $1.value * (counts[part][$1.key] + $1.value / 2) / totals[$1.key]
        }
        return (sum / Double(shares[part]), sizes[part] / Double(shares[part]))
      }
      let open = shares.indices.reversed().filter { shares[$0] > 0 }
      let part = group.former?.place ?? open.min { fullness($0) < fullness($1) } ?? 0
      for (stratum, cases) in strata { counts[part][stratum] += cases }
      sizes[part] += Double(group.size)
      let split = DatasetSplit.all[part]
      for member in group.members { parts[member] = split }
      // People without cases are only in earlier versions.
      let present = group.members.filter { !people[$0].cases.isEmpty }
      moved += present.count { !people[$0].former.isSubset(of: [split]) }
      if group.members.count > 1 { joined += present.count }
    }
  }

  /// Returns the groups in the order in which they are placed, and the cases of each stratum.
  private static func groups(of people: [Person], links: [Link]) -> ([Group], [Double]) {
    let all = people.reduce(into: [String: Int]()) { $0.merge($1.cases, uniquingKeysWith: +) }
    let frequent = all.filter { $0.value >= rareBelow }.keys.sorted()
    let strata = Dictionary(uniqueKeysWithValues: zip(frequent, 1...))
    var totals = Array(repeating: 0.0, count: frequent.count + 1)
    var groups: [Int: Group] = [:]
    for (member, root) in roots(of: people, links: links).enumerated() {
      let person = people[member]
      var group = groups.removeValue(forKey: root) ?? Group()
      group.members.append(member)
      for (value, cases) in person.cases {
        group.cases[strata[value] ?? 0, default: 0] += Double(cases)
        totals[strata[value] ?? 0] += Double(cases)
        group.size += cases
      }
      // A model may have learned from the person, so the earliest part wins.
      group.former = (Array(person.former) + [group.former].compactMap { $0 }).min {
        $0.rawValue < $1.rawValue
      }
      group.lot = min(group.lot, person.lot)
      groups[root] = group
    }
    func key(_ group: Group) -> (Int, Int, UInt64, Int) {
      (group.former == nil ? 1 : 0, -group.size, group.lot, group.members[0])
    }
    return (groups.values.sorted { key($0) < key($1) }, totals)
  }

  /// Returns for each person the first one with whom the links connect them.
  private static func roots(of people: [Person], links: [Link]) -> [Int] {
    let count = people.count
    var parents = Array(0..<count)
    var sizes = Array(repeating: 1, count: count)
    var former = people.map { $0.former.map(\.rawValue).min() }
    func root(_ start: Int) -> Int {
      var at = start
      while parents[at] != at {
        parents[at] = parents[parents[at]]
        at = parents[at]
      }
      return at
    }
    for link in links {
      let ends = [root(link.one), root(link.other)].sorted()
      let size = sizes[ends[0]] + sizes[ends[1]]
      let parts = Set(ends.compactMap { former[$0] })
      let holds =
        switch link.strength {
        case .certain: true
        case .probable: parts.count < 2 && size <= max(3, count / 20)
        case .doubtful: parts.count < 2 && size <= min(3, count / 10)
        }
      guard holds, ends[0] != ends[1] else { continue }
      parents[ends[1]] = ends[0]
      sizes[ends[0]] = size
      former[ends[0]] = parts.min()
    }
    return (0..<count).map(root)
  }
}
