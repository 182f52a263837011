import Base
import Cases
import Messages
import SiteMessages

/// Adds up the cases of a data set to its card (docs/use/datasets.md#the-summary).
package struct DatasetTally: Sendable {
  /// What one person shows on one device or at one site.
  private struct Visit: Hashable {
    let person: UInt32
    let value: String
  }

  private let set: Dataset
  private var classes: [String]
  private var cases: [UInt32] = [0, 0, 0]
  private var files: UInt64 = 0
  private var slices: UInt64 = 0
  private var persons: [UInt32: Int] = [:]
  private var partsOfPatients: [PatientID: Set<DatasetSplit>] = [:]
  private var counts: [String: [String: [UInt32]]] = [:]
  private var visits: [String: [Visit: Set<String>]] = [:]
  /// The SHA-256 of each case's line, without separators.
  private var lineDigests: [UInt8] = []

  private static let properties = ["label", "modality", "device", "site", "year"]
  private static let maximumValues = 60
  private static let maximumClasses = 10_000
  private static let folds = 5

  package init(_ set: Dataset) {
    self.set = set
    classes = Array(repeating: "", count: min(Int(set.classes), Self.maximumClasses))
  }

  /// Adds the next case, in the order of their numbers.
  ///
  /// - Parameter patient: the present patient of its series.
  package mutating func add(_ one: DatasetCase, of patient: PatientID?) {
    let part = one.split.place
    cases[part] += 1
    files += UInt64(one.files.count / FileID.byteCount)
    slices += UInt64(one.slices)
    persons[one.person] = part
    if let patient { partsOfPatients[patient, default: []].insert(one.split) }
    for (number, name) in zip(one.classes, one.targets) where number < classes.count {
      classes[Int(number)] = name
    }
    let year = one.year == 0 ? "" : "\(one.year)"
    let values = [
      one.targets.isEmpty ? [""] : one.targets, [one.modality], [one.device], [one.site],
    ]
    for (property, some) in zip(Self.properties, values + [[year]]) {
      for value in some { counts[property, default: [:]][value, default: [0, 0, 0]][part] += 1 }
    }
    for (property, value) in [("device", one.device), ("site", one.site)] where !one.targets.isEmpty
    {
      visits[property, default: [:]][Visit(person: one.person, value: value), default: []]
        .formUnion(one.targets)
    }
    lineDigests += sha256(Array(one.citedJSON.line.utf8))
  }

  package var card: DatasetCard {
    var card = DatasetCard(cases: cases, files: files, slices: slices, classes: classes)
    card.persons = (0..<3).map { part in UInt32(persons.values.count { $0 == part }) }
    card.counts = Self.properties.flatMap(counts(of:))
    let labels = card.counts.filter { $0.property == "label" && !$0.value.isEmpty }.map(\.value)
    card.shortcuts = ["device", "site"].flatMap { shortcuts(by: $0, to: labels) }
    card.droppedCases = set.cases - min(set.cases, cases.reduce(0, +))
    card.crossingPersons = UInt32(partsOfPatients.values.count { $0.count > 1 })
    let form = set.pseudonymised ? "pseudonymised" : "original"
    card.presentDigest = sha256(Array("SFMedIR/set/1 \(form) ".utf8) + lineDigests)
    return card
  }

  private func counts(of property: String) -> [DatasetCount] {
    var all = counts[property, default: [:]].map {
      DatasetCount(property: property, value: $0.key, cases: $0.value)
    }
    all.sort { ($1.total, $0.value) < ($0.total, $1.value) }
    var shown = Array(all.prefix(Self.maximumValues))
    if property == "year" { shown.sort { $0.value < $1.value } }
    let rest = all.dropFirst(Self.maximumValues)
    if rest.isEmpty { return shown }
    let sums = (0..<3).map { part in rest.reduce(0) { $0 + $1.cases[part] } }
    return shown + [
      DatasetCount(property: property, cases: sums, furtherValues: UInt32(rest.count))
    ]
  }

  // MARK: Shortcuts

  /// Returns nothing if the property has only one value, and omits labels with too few people.
  private func shortcuts(by property: String, to labels: [String]) -> [DatasetShortcut] {
    let empty = Array(repeating: 0.0, count: Self.folds)
    var all: [String: [Double]] = [:]
    var positives: [String: [String: [Double]]] = [:]
    for (visit, shown) in visits[property, default: [:]] {
      let fold = Int(visit.person) % Self.folds
      all[visit.value, default: empty][fold] += 1
      for label in shown { positives[label, default: [:]][visit.value, default: empty][fold] += 1 }
    }
    guard all.count > 1 else { return [] }
    let values = all.keys.sorted()
    return labels.compactMap { label in
      let table = values.map { (all: all[$0] ?? empty, with: positives[label]?[$0] ?? empty) }
      guard let (auroc, error) = Self.auroc(table) else { return nil }
      return DatasetShortcut(
        property: property, value: label, auroc: UInt32((auroc * 1e6).rounded()),
        predicts: auroc >= 0.7 && auroc - 0.5 >= 2.5 * error)
    }
  }

  /// Scores each fold by the label's frequency in the other folds, and compares only within folds.
  ///
  /// - Parameter table: for each value, its people in each fold, and those with the label.
  /// - Returns: the AUROC and its standard error under chance, or nil if no pair can be compared.
  private static func auroc(_ table: [(all: [Double], with: [Double])]) -> (Double, Double)? {
    var pairs = 0.0
    var won = 0.0
    var variance = 0.0
    for fold in 0..<folds {
      let others = table.map {
        (all: $0.all.reduce(0, +) - $0.all[fold], with: $0.with.reduce(0, +) - $0.with[fold])
      }
      let prior = others.reduce(0) { $0 + $1.with } / max(1, others.reduce(0) { $0 + $1.all })
      var byScore: [Int: (with: Double, without: Double)] = [:]
      for (row, other) in zip(table, others) {
        let score = Int((1e9 * (other.with + prior) / (other.all + 1)).rounded())
        byScore[score, default: (0, 0)].with += row.with[fold]
        byScore[score, default: (0, 0)].without += row.all[fold] - row.with[fold]
      }
      var with = 0.0
      var without = 0.0
      for (_, people) in byScore.sorted(by: { $0.key < $1.key }) {
        won += people.with * (without + people.without / 2)
        with += people.with
        without += people.without
      }
      pairs += with * without
      variance += with * without * (with + without + 1) / 12
    }
    return pairs == 0 ? nil : (won / pairs, variance.squareRoot() / pairs)
  }
}
