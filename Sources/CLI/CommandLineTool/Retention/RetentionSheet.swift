import Base
import Cases
import Messages
import SiteMessages
import Terminal

/// Prints the rules of retention, and what they say about studies.
struct RetentionSheet {
  let output: Output

  func print(_ rule: RetentionRule, status: String, _ text: String) {
    var line = JSONObject(type: "rule", rule.json)
    line["status"] = .string(status)
    output.emit(line)
    output.print(printable(text))
  }

  func printRules(_ reply: RetentionReply) {
    printTable(ofRulesIn: reply, counts: false)
    printDate(of: reply, in: [:])
  }

  /// Prints the answer to a question about all studies.
  ///
  /// - Parameter all: whether the answer has all studies, and not the next list to erase.
  func printSurvey(_ reply: RetentionReply, all: Bool) {
    printTable(ofRulesIn: reply, counts: true)
    let list = all ? nil : DueStudies(reply.studies)
    let studies = list?.studies ?? reply.studies
    printTable(of: studies)
    let code = studies.isEmpty ? "" : list?.digest.shortID ?? ""
    var line: JSONObject = ["list": .string(code), "listed": JSONValue(studies.count)]
    var sums: [String] = []
    for (state, name) in RetentionState.names {
      let count = reply.counts.first { $0.state == state }?.studies ?? 0
      line[name] = JSONValue(count)
      let words = state == .noRule ? "without a rule" : name.replacing("_", with: " ")
      if count > 0 || state == .due { sums.append("\(count) \(words)") }
    }
    if !reply.rules.isEmpty { output.print("studies: \(sums.joined(separator: ", "))") }
    printDate(of: reply, in: line)
    guard !code.isEmpty else { return }
    let listed = SubjectLevel.study.text(count: studies.count)
    output.print("to erase the \(listed) of this list: sfmedir admin retention --erase \(code)")
  }

  func printErasure(of list: DueStudies) {
    output.print("The erasure takes these studies for good, with removed and replaced copies:\n")
    printTable(of: list.studies)
  }

  private func printTable(ofRulesIn reply: RetentionReply, counts: Bool) {
    guard !reply.rules.isEmpty else { return output.print("there is no rule, so all is kept") }
    var table = Table([.init("rule"), .init("fits"), .init("keeps"), .init("studies", .right)])
    for rule in reply.rules {
      let count = reply.counts.first { $0.rule == rule.name }?.studies ?? 0
      var line = JSONObject(type: "rule", rule.json)
      line["status"] = "in_force"
      if counts { line["studies"] = JSONValue(count) }
      output.emit(line)
      table.add([rule.name, rule.scopeText, rule.periodText, counts ? "\(count)" : ""])
      if counts, count == 0 {
        output.remark(printable("the rule '\(rule.name)' fits no study; check its spelling"))
      }
    }
    output.print(table.withoutEmptyColumns)
    output.print()
  }

  private func printTable(of studies: [StudyRetention]) {
    if studies.isEmpty { return }
    var table = Table([
      .init("study"), .init("date"), .init("modality"), .init("files", .right), .init("stored"),
      .init("keep until"), .init("rule"), .init("state"), .init("patient"), .init("remark"),
    ])
    for study in studies {
      output.emit(JSONObject(type: "study", study.json))
      table.add([
        study.studyID.shortID, study.date, study.modalities.joined(separator: " "),
        "\(study.files)", String(Units.time(milliseconds: study.storedAtMilliseconds).prefix(10)),
        study.keepUntil, study.rule, study.state.name.replacing("_", with: " "), study.patient,
        study.remark,
      ])
    }
    output.print(table.withoutEmptyColumns)
    output.print()
  }

  private func printDate(of reply: RetentionReply, in members: JSONObject) {
    var line = JSONObject(type: "retention", members)
    line["today"] = .string(reply.today)
    line["clock_today"] = .string(reply.clockToday)
    output.emit(line)
    guard !reply.rules.isEmpty else { return }
    output.print(printable("periods are counted up to \(reply.today)"))
    guard !reply.clockToday.isEmpty else { return }
    output.remark(
      printable(
        "the owner's clock says \(reply.clockToday), but the masters have not run that long; if"
          + " that is right, an officer confirms it with 'sfmedir admin retention --today DATE'"
      ))
  }
}
