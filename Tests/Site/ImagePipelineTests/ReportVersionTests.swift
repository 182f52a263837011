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
