import Words

/// Writes the content tree of a structured report as lines that keep its meaning
/// (docs/formats/labels.md#structured-reports-and-pdf-files).
struct ContentTree {
  private(set) var record = ReportRecord()
  private var writtenBytes = 0

  /// The concept names of modifiers that stand before their finding: site, laterality, severity.
  private static let attributes: Set<String> = [
    "363698007", "G-C0E3", "272741003", "G-C171", "106233006", "G-A1F8", "246112005", "G-C197",
  ]
  /// The concept names of items that say whether their parent is present.
  private static let presences: Set<String> = ["408729009", "246103008", "705057003"]
  private static let presenceWords: Set<String> = [
    "presence", "present", "certainty", "context", "status", "assertion", "likelihood",
  ]
  private static let negationWords: Set<String> = ["negation", "negated", "absent", "absence"]
  /// The values of a temporal context that place a finding in the past.
  private static let past: Set<String> = ["410513005", "410587003", "410589000"]
  private static let language = "121049"

  init(_ document: DataSet) {
    let items = document.items(.content)
    let stated = items.first { $0.nameCode == Self.language }?.valueCode ?? ""
    record.language = String(stated.prefix { $0.isASCII && $0.isLetter }).lowercased()
    for item in items {
      // A modifier of the title names the procedure or the region.
      write(item, in: item.modifiesConcept ? .technique : nil, below: [])
    }
  }

  /// - Parameter subjects: the names of the containers above that are no headings, such as "Liver".
  private mutating func write(_ item: DataSet, in outer: SectionRole?, below subjects: [String]) {
    let relationship = item.string(.relationship)
    guard relationship != "HAS OBS CONTEXT", item.nameCode != Self.language,
      writtenBytes <= DicomObject.maximumReportBytes
    else { return }
    let heading = SectionRole(code: item.nameCode) ?? SectionRole(heading: item.name)
    let children = item.items(.content)
    var role =
      outer == .history || outer == .impression && heading == .findings ? outer : heading ?? outer
    if relationship == "HAS ACQ CONTEXT" { role = .technique }
    if children.contains(where: Self.placesInHistory) { role = .history }
    var before: [String] = []
    var after: [String] = []
    var rest: [DataSet] = []
    let isSection = heading != nil && item.value == nil
    for child in children {
      if Self.attributes.contains(child.nameCode), let value = child.value {
        before += child.items(.content).filter(\.modifiesConcept).compactMap(\.value) + [value]
      } else if !isSection, let answer = answer(in: child) {
        after.append(answer)
      } else {
        rest.append(child)
      }
    }
    if item.value != nil {
      add(line(of: item, isHeading: heading != nil, before, after, below: subjects), as: role)
      for child in rest { write(child, in: role, below: []) }
      return
    }
    let subject = (before + (heading == nil ? [item.name] : [])).filter { !$0.isEmpty }
      .joined(separator: " ")
    if heading != nil, !children.isEmpty { add(item.name, as: role) }
    var inner = heading == nil ? subjects : []
    if !subject.isEmpty { inner = inner.suffix(1) + [String(subject.prefix(200))] }
    if !after.isEmpty {
      add(ReportRecord.line(inner.joined(separator: ": "), after), as: role)
      inner = []
    }
    if let sentence = Self.sentence(of: rest, in: item) {
      return add(ReportRecord.line(inner.joined(separator: ": "), [sentence]), as: role)
    }
    for child in rest { write(child, in: role, below: inner) }
  }

  /// Returns the line of an item with a value.
  ///
  /// - Parameters:
  ///   - before: the modifiers that stand before the finding, such as its side.
  ///   - after: the modifiers that say whether the finding is present.
  private func line(
    of item: DataSet, isHeading: Bool, _ before: [String], _ after: [String],
    below subjects: [String]
  ) -> String {
    let value = shownValue(of: item)
    var parts = subjects
    if isHeading || item.name.isEmpty {
      if subjects.isEmpty, after.isEmpty { parts.append(item.name) }
      parts.append((before + [value]).joined(separator: " "))
    } else {
      parts += [(before + [item.name]).joined(separator: " "), value]
    }
    let question = parts.filter { !$0.isEmpty }.reduce("") { ReportRecord.line($0, [$1]) }
    if after.isEmpty { return question }
    return ReportRecord.line(question.last == "." ? String(question.dropLast()) : question, after)
  }

  /// Returns what an item says about the presence of its parent, or nil if it says something else.
  private func answer(in item: DataSet) -> String? {
    guard SectionRole(code: item.nameCode) == nil else { return nil }
    guard let value = item.value?.lowercased(), item.items(.measuredValue).isEmpty,
      item.nameCode != Self.language, item.string(.relationship)?.hasSuffix("CONTEXT") != true
    else { return nil }
    let words = item.name.lowercased().split { !$0.isLetter }.map(String.init)
    let isYes = CodedAnswer(code: item.valueCode) == .yes || ["yes", "true"].contains(value)
    let isNo = CodedAnswer(code: item.valueCode) == .no || ["no", "false"].contains(value)
    if words.count <= 2, words.contains(where: Self.negationWords.contains), isYes || isNo {
      return isYes ? "absent" : "present"
    }
    let others = words.filter { !["finding", "of", "the"].contains($0) }
    let asksPresence =
      Self.presences.contains(item.nameCode)
      || others.count == 1 && Self.presenceWords.contains(others[0])
    // "Calcified: no" denies the calcification, and not its nodule.
    return asksPresence || item.modifiesConcept && !isYes && !isNo ? shownValue(of: item) : nil
  }

  private func shownValue(of item: DataSet) -> String {
    let known = CodedAnswer(code: item.valueCode)?.rawValue
    return (["", "en", "eng"].contains(record.language) ? known : nil) ?? item.value ?? ""
  }

  /// Whether a modifier says that its finding is past, or is that of a relative.
  private static func placesInHistory(_ item: DataSet) -> Bool {
    item.modifiesConcept
      && (past.contains(item.valueCode)
        || item.nameCode == "408732007" && item.valueCode != "410604004")
  }

  /// Returns the sentence that the texts and codes of a continuous container form, if they do.
  private static func sentence(of items: [DataSet], in container: DataSet) -> String? {
    guard container.string(.continuity) == "CONTINUOUS", let first = items.first?.prose,
      first.last != ".", items.contains(where: { $0.prose == nil }),
      items.allSatisfy({ item in
        item.value != nil && item.items(.content).isEmpty
          && item.string(.relationship) == "CONTAINS"
          && (item.name.isEmpty || !item.items(.measuredValue).isEmpty
            || SectionRole(heading: item.name)?.statesFindings == true)
      })
    else { return nil }
    return items.compactMap(\.value).joined(separator: " ")
  }

  private mutating func add(_ line: String, as role: SectionRole?) {
    let room = DicomObject.maximumReportBytes + 8 - writtenBytes
    let text = line.printable(limit: max(0, room))
    record.append(text, as: role)
    writtenBytes += text.utf8.count + (text.isEmpty ? 0 : 1)
  }
}

extension DataSet {
  fileprivate var name: String { items(.conceptName).first?.string(.codeMeaning) ?? "" }
  fileprivate var nameCode: String { items(.conceptName).first?.string(.codeValue) ?? "" }
  fileprivate var valueCode: String { items(.conceptCode).first?.string(.codeValue) ?? "" }
  fileprivate var modifiesConcept: Bool { string(.relationship) == "HAS CONCEPT MOD" }

  /// The text, the meaning of the code, or the number with its unit.
  fileprivate var value: String? {
    if let stated = prose ?? items(.conceptCode).first?.string(.codeMeaning) { return stated }
    guard let measured = items(.measuredValue).first, let number = measured.string(.numericValue)
    else { return nil }
    // In UCUM, "1" means that the number has no unit.
    let unit = measured.items(.units).first?.string(.codeValue) ?? "1"
    return unit == "1" ? number : "\(number) \(unit)"
  }
}
