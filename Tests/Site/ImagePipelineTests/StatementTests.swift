import Cases
import ImagePipeline
import Messages
import TestScheduling
import Testing

@Suite(.computes) struct StatementTests {
  /// Each statement is a code, the first letter of a source, and a day. "-" withdraws.
  private func diagnosis(after statements: String) -> String {
    let sources: [Character: String] = ["r": "report", "f": "follow-up", "p": "pathology"]
    return statements.split(separator: " ").reduce([Label]()) { labels, text in
      let source = sources[text[text.index(text.endIndex, offsetBy: -2)]]
      let pairs = [
        Label.diagnosis: text.filter(\.isUppercase), Label.source: source ?? "",
        Label.date: source == nil ? "" : "2026030\(text.suffix(1))",
        Label.withdrawn: text.first == "-" ? "yes" : "",
      ]
      return labels.changed(by: pairs.filter { $1 != "" }.map { Label(key: $0, value: $1) })
    }[Label.diagnosis] ?? ""
  }

  @Test(arguments: [
    ("Ap1 Bf2", "B"), ("Bf2 Ap1", "B"), ("Ap1 Br1", "A"), ("Ar1 Br1", "B"),
    ("Ap1 -Ap2", ""), ("Ap1 -p1", ""), ("Ap1 -Bp2", "A"), ("Ap1 -r2", "A"), ("Ap3 -Ap2", "A"),
    ("Ap1 -Ap2 Ap1", ""), ("Ap1 -Ap1 Ap1", ""), ("Ap1 -Ar2 -r3 Ap1", ""), ("Ap1 -Ap1 Bp1", "B"),
    ("-Ap2 Ap1", ""), ("Ap1 -Ap2 Bp3", "B"), ("Ap1 -Ap3 Br2", "B"),
    ("Ap1 B__ Ap1", "B"), ("Ap1 B__ -p2", "B"), ("Ap1 B__ Cr2", "C"),
  ]) func theLatestValidStatementWins(statements: String, expected: String) {
    #expect(diagnosis(after: statements) == expected)
  }
}
