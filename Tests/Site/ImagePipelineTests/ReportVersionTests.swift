import Cases
import ImagePipeline
import Messages
import TestScheduling
import Testing

@Suite(.computes) struct ReportVersionTests {
  /// A version is the letter of its report, "+" for an addendum, a status and a day, as in "aF1".
  private func change(_ name: Substring) -> [Label] {
    let statuses: [Character: ReportStatus] = [
      "P": .preliminary, "F": .final, "C": .corrected, "W": .withdrawn,
    ]
    let status = name.compactMap { statuses[$0] }[0]
    let id = name.prefix(1) + (name.contains("+") ? " +addendum" : "")
    let date = "2026030\(name.suffix(1))"
    return [
      Label(key: Label.source, value: "report"), Label(key: Label.date, value: date),
      Label(
        key: Label.report, value: status == .withdrawn ? "" : "<\(name)>",
        edition: ReportEdition(id: String(id), date: date, status: status)),
    ]
  }

  private func shown(_ labels: [Label]) -> String {
    [Label]().overridden(by: labels).values(of: Label.report).sorted().joined()
  }

  private func orders(of names: [Substring]) -> [[Substring]] {
    if names.count < 2 { return [names] }
    return names.flatMap { first in orders(of: names.filter { $0 != first }).map { [first] + $0 } }
  }

  @Test(arguments: [
    ("aP1 aF2", "<aF2>"), ("aP1 aP2", "<aP2>"), ("aF1 aP2", "<aF1>"), ("aF1 aC1", "<aC1>"),
    ("aP1 aF2 aC3 aC4", "<aC4>"), ("aF1 aC2 aW3", ""), ("aF1 aW2 aF3", "<aF3>"),
    ("aF1 bF2 aC3", "<aC3><bF2>"), ("aF1 bF2 bW3", "<aF1>"), ("aF1 aF2", "<aF1><aF2>"),
    ("aF1 a+F2 a+F3 aC4", "<a+F2><a+F3><aC4>"), ("aF1 a+F2 a+C3", "<a+C3><aF1>"),
    ("aF1 a+F2 a+W3", "<aF1>"), ("aF1 a+F2 bF2 aW3", "<bF2>"),
  ])
  func aVersionReplacesOnlyItsOwnReportInAnyOrder(versions: String, expected: String) {
    for order in orders(of: versions.split(separator: " ")) {
      let once = order.reduce([Label]()) { $0.changed(by: change($1)) }
      let twice = order.reduce(once) { $0.changed(by: change($1)) }
      #expect(shown(once) == expected && shown(twice) == expected, "\(order)")
    }
  }

  /// Returns a version as a message brings it.
  private func sent(
    _ name: Substring, _ text: String, code: String? = nil,
    _ edit: (inout ReportEdition) -> Void = { _ in }
  ) -> [Label] {
    var labels = change(name)
    var edition = labels[2].edition ?? ReportEdition()
    edition.mark = Array(text.utf8.suffix(8))
    edit(&edition)
    labels[2] = Label(key: Label.report, value: text, edition: edition)
    return labels + (code.map { [Label(key: Label.diagnosis, value: $0)] } ?? [])
  }

  @Test func theZoneAndTheTimeOfSendingOrderVersions() {
    let pairs = [
      (
        sent("aC2", "old", code: "A") { $0.timeSeconds = 100 },
        sent("aC1", "new", code: "B") { $0.timeSeconds = 200 }
      ),
      (
        sent("aC1", "old", code: "A") { $0.sentAtMilliseconds = 1 },
        sent("aC1", "new", code: "B") { $0.sentAtMilliseconds = 2 }
      ),
    ]
    for (old, new) in pairs {
      for order in [[old, new], [new, old]] {
        let labels = order.reduce([Label]()) { $0.changed(by: $1) }
        #expect(shown(labels) == "new" && labels[Label.diagnosis] == "B")
      }
    }
  }

  @Test func aResendDoesNotWinAgainstAVersionWithTheSameTimes() {
    let first = sent("aC1", "left")
    let stored = [Label]().changed(by: first).changed(by: sent("aC1", "right"))
    #expect(shown(stored) == "right" && stored.haveSeen(first))
    #expect(stored.changed(by: first) == stored)
    #expect(stored.changed(by: sent("aC1", "right") { $0.mark = [9] }) == stored)
  }

  @Test func aMessageReplacesItsFormerReadingAndOnlyThat() {
    let procedure = [Label(key: Label.diagnosis, value: "71020")]
    let stored = [Label]().changed(by: change("aF1") + procedure).changed(by: change("bF2"))
    let read = stored.changed(by: sent("aF1", "Pneumothorax: absent"))
    #expect(shown(read) == "<bF2>Pneumothorax: absent" && read[Label.diagnosis] == nil)
    let later = stored.changed(by: sent("aF3", "More."))
    #expect(shown(later) == "<aF1><bF2>More." && later[Label.diagnosis] == "71020")
  }

  @Test func anExportKeepsWhatOrdersVersions() {
    var edition = ReportEdition(id: "a", date: "20260301", status: .corrected)
    edition.timeSeconds = 5
    edition.sentAtMilliseconds = 6
    edition.mark = [7]
    edition.earlierMarks = [[8], [9]]
    #expect(ReportEdition(text: edition.text) == edition)
  }

  @Test func aReportOfFormat1IsCorrectedButItsFormerVersionDoesNotReturn() {
    let stored = change("aC2").map { Label(key: $0.key, value: $0.value) }
    #expect(shown(stored.changed(by: change("aF1"))) == "<aC2>")
    #expect(shown(stored.changed(by: change("aC3"))) == "<aC3>")
    #expect(shown(stored.changed(by: change("a+F3"))) == "<a+F3><aC2>")
    #expect(stored.changed(by: change("aC2")).count(where: \.isReport) == 1)
  }

  @Test func theCodesOfAnAddendumAddToThoseOfItsReport() {
    let first = change("aF1") + [Label(key: Label.diagnosis, value: "A")]
    let added = change("a+F2") + [Label(key: Label.diagnosis, value: "B")]
    for order in [[first, added], [added, first], [first, added, first, added]] {
      let labels = order.reduce([Label]()) { $0.changed(by: $1) }
      #expect(labels.values(of: Label.diagnosis).sorted() == ["A", "B"])
    }
  }

  @Test func onlyAClearYesWithdrawsAndOnlyItsOwnCode() throws {
    func labels(_ codes: [String], day: Int, withdrawn: String? = nil) -> [Label] {
      codes.map { Label(key: Label.diagnosis, value: $0) }
        + [
          Label(key: Label.source, value: "report"), Label(key: Label.date, value: "2026030\(day)"),
        ]
        + (withdrawn.map { [Label(key: Label.withdrawn, value: $0)] } ?? [])
    }
    let stored = [Label]().changed(by: labels(["A", "B"], day: 1))
    for (answer, left) in ["yes": ["A"], "TRUE": ["A"], "no": ["B"], "False": ["B"], "0": ["B"]] {
      let change = labels(["B"], day: 2, withdrawn: answer)
      try change.checkAsChange()
      #expect(stored.changed(by: change).values(of: Label.diagnosis) == left, "\(answer)")
    }
    #expect(throws: UnusableLabels.self) {
      try labels(["B"], day: 2, withdrawn: "maybe").checkAsChange()
    }
  }
}
