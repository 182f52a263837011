import Base
import Cases
import Messages
import SiteMessages
import Terminal

/// Prints data sets, their cards and their cases.
struct DatasetSheet {
  let output: Output

  static let caseTable = Table([
    .init("series"), .init("part"), .init("person", .right), .init("files", .right),
    .init("label"),
  ])
  private static let barWidth = 20

  func add(_ one: DatasetCase, to table: inout Table) {
    output.emit(one.json)
    guard !output.json else { return }
    table.add([
      one.seriesID.shortID, one.split.name, "\(one.person)", "\(one.fileIDs.count)",
      one.targets.joined(separator: ", "),
    ])
  }

  func list(_ reply: DatasetsReply, ofSubjects: Bool) {
    var table = Table([
      .init("set"), .init("id"), .init("digest"), .init(ofSubjects ? "matching" : "cases", .right),
      .init("form"), .init("frozen"), .init("by"),
    ])
    for (at, set) in reply.sets.enumerated() {
      let matching = reply.subjectCases.dropFirst(at).first
      var line = set.json
      line["matching_cases"] = matching.map { JSONValue($0) }
      output.emit(line)
      let form = set.pseudonymised ? "pseudonymised" : "original"
      table.add([
        set.reference, set.id.hex, set.digest.shortID, "\(matching ?? set.cases)",
        set.deletedAtMilliseconds > 0 ? "deleted" : form,
        Units.time(milliseconds: set.frozenAtMilliseconds), set.author,
      ])
    }
    guard reply.sets.isEmpty else { return output.print(table) }
    output.print(ofSubjects ? "no data set has these cases" : "there is no data set")
  }

  /// - Parameter isBrief: prints only the first lines of the card, and its warnings.
  func show(_ set: Dataset, _ card: DatasetCard, isBrief: Bool) {
    output.emit(set.json(with: card))
    let sizes = [
      Units.count(Int(card.cases.reduce(0, +)), "case"),
      Units.count(Int(card.persons.reduce(0, +)), "patient"), Units.count(Int(card.files), "file"),
    ]
    let form = set.pseudonymised ? ", pseudonymised" : ""
    output.print("\(set.reference): \(sizes.joined(separator: ", "))\(form)")
    output.print("digest: \(set.digest.hex)")
    if !isBrief { showDetails(set, card) }
    for warning in set.warnings(by: card) { output.remark(printable(warning)) }
  }

  private func showDetails(_ set: Dataset, _ card: DatasetCard) {
    let time = Units.time(milliseconds: set.frozenAtMilliseconds)
    output.print(printable("frozen: \(time) by \(set.author)"))
    if !set.filters.isEmpty {
      output.print(printable("filters: \(set.filters.joined(separator: ", "))"))
    }
    let parts = [
      DatasetCount(value: "cases", cases: card.cases),
      DatasetCount(value: "patients", cases: card.persons),
    ]
    show(parts, titled: "split")
    for property in ["label", "modality", "device", "site", "year"] {
      let counts = card.counts.filter { $0.property == property }
      guard counts.contains(where: { !$0.value.isEmpty }) else { continue }
      show(counts, titled: property == "label" ? set.target : property)
    }
    output.print()
    for one in set.leftOut {
      output.print("left out: \(Units.count(Int(one.series), "case")); \(one.text)")
    }
    for one in card.shortcuts where one.predicts {
      let auroc = Units.fixed(Double(one.auroc) / 1e6, digits: 2)
      output.print(printable("\(one.value) from the \(one.property) alone: AUROC \(auroc)"))
    }
    output.print("kept together for possible copies or merges: \(set.joinedPersons) patients")
    if set.unembeddedCases > 0 {
      output.print(
        "compared without an embedding: \(Units.count(Int(set.unembeddedCases), "case"))")
    }
  }

  private func show(_ counts: [DatasetCount], titled title: String) {
    var table = Table(
      [.init(printable(title))] + DatasetSplit.all.map { .init($0.name, .right) } + [.init("")])
    let most = max(1, Int(counts.map(\.total).max() ?? 0))
    for count in counts {
      let name = count.furtherValues > 0 ? "(\(count.furtherValues) others)" : count.value
      let bar = String(repeating: "#", count: (Int(count.total) * Self.barWidth + most - 1) / most)
      table.add([name.isEmpty ? "(none)" : name] + count.cases.map { "\($0)" } + [bar])
    }
    output.print()
    output.print(table)
  }
}
