import Words

/// Writes observations as the lines and sections of a report.
enum HL7Layout {
  typealias Entry = HL7Body.Entry

  /// The number of lines from which a name that covers the whole report is its title.
  private static let titledLines = 3

  /// Joins the entries that are lines of one text. Markup can span several of them.
  static func passages(of entries: [Entry]) -> [Entry] {
    var passages: [Entry] = []
    for entry in entries {
      if continues(passages.last, with: entry) {
        passages[passages.count - 1].text += "\n" + entry.text
      } else {
        passages.append(entry)
      }
    }
    return passages
  }

  private static func continues(_ last: Entry?, with next: Entry) -> Bool {
    guard let last, !last.isValue, !next.isValue, last.topic.identifier == next.topic.identifier,
      last.topic.role == next.topic.role
    else { return false }
    // Senders number both the lines of a text and the answers to a repeated question.
    let isAnswer = HL7Answer(next.text) != nil || next.text.first?.isNumber == true
    return next.topic.kind != .field || last.group == next.group || !isAnswer
  }

  static func record(of passages: [Entry]) -> ReportRecord {
    let stating = passages.filter { $0.topic.role?.statesFindings != false }
    // Some senders call the whole report "Examination". Its own headings must then decide.
    let isOneText =
      stating.isEmpty && passages.contains { $0.topic.role == .technique && isLong($0.text) }
    let texts = stating.count { !$0.isValue }
    var headings: [String?] = []
    for (index, passage) in passages.enumerated() {
      let isRepeated = index > 0 && passages[index - 1].topic.identifier == passage.topic.identifier
      headings.append(isRepeated ? nil : passage.topic.heading)
    }
    // A reader needs the headings only to tell sections apart.
    let showsHeadings = stating.count < passages.count || Set(headings.compactMap { $0 }).count > 1
    var record = ReportRecord()
    var shown: SectionRole?
    for (passage, stated) in zip(passages, headings) {
      let role = passage.topic.role
      var text = line(of: passage, isOnlyText: texts == 1)
      if isOneText, role == .technique {
        record.append(text)
        continue
      }
      // After a history, the findings need a heading even if the sender has none for them.
      let isNew = role == nil ? shown?.statesFindings == false : role != shown
      if showsHeadings, let heading = stated ?? (isNew ? usualHeading(of: role) : nil) {
        if !begins(with: heading, text) { text = "\(heading):\n\(text)" }
        shown = role
      }
      record.append(text, as: role)
    }
    return record
  }

  /// Returns the text of a passage with the name that gives it its meaning.
  private static func line(of passage: Entry, isOnlyText: Bool) -> String {
    var text = passage.text
    if !passage.presence.isEmpty { text = ReportRecord.line(text, passage.presence) }
    text = ([text] + passage.modifiers).joined(separator: ", ")
    let topic = passage.topic
    let isAnswer = HL7Answer(passage.text) != nil
    let isNumber = passage.text.first.map { $0.isNumber || "<>".contains($0) } == true
    let isNamed: Bool
    switch topic.kind {
    case .modifier: isNamed = true
    case .field where isAnswer || passage.isValue: isNamed = true
    case .field where topic.isCoded:
      isNamed = topic.name.count >= 5 && !topic.name.contains(where: \.isNumber) && !isLong(text)
    case .field: isNamed = !isOnlyText || !isLong(text)
    case .procedure: isNamed = isAnswer && !text.contains("\n") || passage.isValue && isNumber
    case .text: isNamed = passage.isValue && isNumber && topic.role?.statesFindings != false
    // ICD is also a device.
    case .diagnosis: isNamed = isAnswer && topic.role == nil
    case .heading, .studyUID: isNamed = false
    }
    return isNamed && !begins(with: topic.name, text) ? ReportRecord.line(topic.name, [text]) : text
  }

  private static func isLong(_ text: String) -> Bool {
    text.utf8.count { $0 == 10 } >= titledLines - 1
  }

  /// Whether the sender has written the name into the text too.
  private static func begins(with name: String, _ text: String) -> Bool {
    let start = text.prefix(name.count + 1).lowercased()
    return start == name.lowercased() + ":" || start == name.lowercased() + "\n"
  }

  private static func usualHeading(of role: SectionRole?) -> String {
    (role ?? .findings).rawValue.prefix(1).uppercased() + (role ?? .findings).rawValue.dropFirst()
  }
}
