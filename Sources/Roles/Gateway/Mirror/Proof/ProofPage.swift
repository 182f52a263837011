import Base
import Cases

/// A proof as a page to print. It needs no other file, and runs no script.
struct ProofPage {
  private let proof: Proof
  private let finishedAt: Timestamp
  /// The SHA-256 of the authority's certificate.
  private let authority: String

  private static let printedDifferences = 500
  private static let printedInstances = 10

  private static let style = """
    body { font: 10.5pt/1.45 system-ui, sans-serif; color: #111; max-width: 50em; margin: 2em auto;
      padding: 0 1em }
    h1 { font-size: 1.6em; margin: 0 } h2 { font-size: 1.1em; margin: 1.6em 0 .4em }
    .verdict { border: 2px solid; border-radius: 4px; padding: .6em .9em; margin: 1em 0 }
    .verdict b { display: block; font-size: 1.25em }
    .good { color: #14602e } .partial { color: #7a4b00 } .bad { color: #a31515 }
    table { border-collapse: collapse; width: 100% } tr { break-inside: avoid }
    th, td { text-align: left; vertical-align: top; padding: .2em .8em .2em 0;
      border-bottom: 1px solid #ccc }
    .numbers :is(th, td):not(:first-child) { text-align: right; font-variant-numeric: tabular-nums }
    td:first-child { white-space: nowrap } h2 { break-after: avoid } ul { margin: 0 }
    code { font-size: .85em; overflow-wrap: anywhere }
    @page { margin: 18mm } @media print { body { margin: 0; max-width: none } }
    """

  init(_ proof: Proof, finishedAt: Timestamp, authority: String) {
    self.proof = proof
    self.finishedAt = finishedAt
    self.authority = authority
  }

  var html: String {
    let subject = proof.request.comparesContents ? "the PACS" : "the lists of the PACS"
    let title = "Comparison of \(subject) \(escaped(proof.pacs.title)) with the archive"
    return """
      <!doctype html>
      <html lang="en">
      <meta charset="utf-8">
      <meta http-equiv="Content-Security-Policy"
        content="default-src 'none'; style-src 'unsafe-inline'">
      <title>\(title)</title>
      <style>
      \(Self.style)
      </style>
      <h1>\(title)</h1>
      \(verdict)
      \(facts)
      \(counts)
      \(gaps)
      <h2>Not compared</h2>
      <ul>\(proof.notCompared.map { "<li>" + escaped($0) }.joined(separator: "\n"))</ul>
      \(differences)
      \(years)
      <h2>Verification</h2>
      <p>The gateway has signed the statement in JSON, which has the SHA-256 of this page. To check
      both without a cluster, run<br>
      <code>sfmedir admin pacs proof --verify FILE.json --authority FINGERPRINT</code></p>
      <p>Take the fingerprint from a source that you trust. This page claims the authority<br>
      <code>\(authority)</code></p>
      </html>

      """
  }

  private var verdict: String {
    let exceptions = proof.entries.isEmpty ? "" : ", except for the accepted differences below"
    let has = "The archive has each object that the PACS has listed for this period"
    let style: String
    let text: String
    switch proof.verdict {
    case .complete:
      style = "good"
      text = "\(has), with the content that the PACS has sent\(exceptions)."
    case .listsAgree:
      style = "partial"
      text =
        "\(has), with the listed values\(exceptions). Other attributes and the pixels may differ."
        + " Get a full proof before you switch the PACS off."
    case .notComplete:
      style = "bad"
      text =
        "The archive may lack objects or corrections that the PACS has for this period. Do not"
        + " switch the PACS off."
    }
    return "<p class=\"verdict \(style)\"><b>\(proof.verdict.headline)</b>\(text)</p>"
  }

  private var facts: String {
    let ends = [proof.request.since, proof.request.until].map { Proof.date(PACSStudy.day(of: $0)) }
    let dates = zip(["from", "until"], ends).filter { !$1.isEmpty }.map { "\($0) \($1)" }
    let undated = proof.request.withoutUndated ? "left out" : "included"
    let rows = [
      ["Period", dates.isEmpty ? "all dates" : dates.joined(separator: " ")],
      ["Studies without a date", undated],
      ["PACS", "\(proof.pacs.title) at \(proof.pacs.address)"],
      ["Archive", "cluster \(proof.gateway.cluster), site \(proof.gateway.site)"],
      ["Compared", "\(timeText(proof.beganAt)) to \(timeText(finishedAt))"],
      ["Asked for by", proof.person], ["Signed by", proof.gateway.node],
      [
        "Readable means",
        proof.request.readsContent
          ? "all bytes of the file were read and decrypted"
          : "the file's description was read, but not its pixels",
      ],
    ]
    return table([], rows.map { $0.map(escaped) })
  }

  private var counts: String {
    let total = proof.total
    var rows = [("Listed by the PACS", total.listed), ("Here and readable", total.readable)].map {
      [$0] + [$1.studies, $1.series, $1.objects].map(Self.grouped)
    }
    if proof.request.comparesContents {
      rows.append(["Contents compared", "", "", Self.grouped(proof.compared)])
    }
    if proof.corrected > 0 {
      rows.append(["Corrected by this comparison", "", "", Self.grouped(proof.corrected)])
    }
    for cause in Difference.Cause.allCases {
      guard let count = proof.objectsByCause[cause], count > 0 else { continue }
      rows.append([Self.name(of: cause), "", "", Self.grouped(count)])
    }
    if proof.ownAnswers > 0 {
      rows.append(["Further objects “Similar cases”", "", "", Self.grouped(proof.ownAnswers)])
    }
    return "<h2>Counts</h2>" + table(["", "Studies", "Series", "Objects"], rows, class: "numbers")
  }

  private var gaps: String {
    var rows = proof.gaps.prefix(Self.printedDifferences).map { [date($0.day), escaped($0.text)] }
    if let cause = proof.interruption {
      rows.insert(["the rest", "the comparison has ended early: \(escaped(cause))"], at: 0)
    }
    return rows.isEmpty
      ? "" : "<h2>Parts that are left out</h2>" + table(["Study date", "Cause"], rows)
  }

  private var differences: String {
    let entries = proof.entries
    if entries.isEmpty { return "<h2>Differences</h2><p>None was found.</p>" }
    let rows = entries.prefix(Self.printedDifferences).map { entry in
      let difference = entry.difference
      let more = difference.instances.count - Self.printedInstances
      let uids =
        [("study", entry.study), ("series", difference.series)]
        + difference.instances.prefix(Self.printedInstances).map { ("object", $0) }
      let lines = uids.filter { !$1.isEmpty }.map { "<code>\($0) \(escaped($1))</code>" }
      let name = Self.name(of: difference.cause) + (difference.cause.isAccepted ? ", accepted" : "")
      let text =
        ["<b>\(name)</b>: \(escaped(difference.text))"] + lines
        + (more > 0 ? ["and \(more) more"] : [])
      return [
        date(entry.day), difference.count > 0 ? Self.grouped(difference.count) : "unknown",
        text.joined(separator: "<br>"),
      ]
    }
    let rest = entries.count - rows.count
    return "<h2>Differences</h2>" + table(["Study date", "Objects", "Cause"], rows)
      + (rest > 0 ? "<p>The statement in JSON names \(Self.grouped(rest)) more.</p>" : "")
      + (proof.omitted > 0 ? "<p>\(Self.grouped(proof.omitted)) more are only counted.</p>" : "")
  }

  private var years: String {
    var years: [String: Proof.Row] = [:]
    for (day, row) in proof.rows {
      years[day == nil ? date(day) : String(date(day).prefix(4)), default: Proof.Row()].add(row)
    }
    let rows = years.sorted { $0.key < $1.key }.map { year, row in
      [year] + [row.listed.studies, row.listed.objects, row.readable.objects].map(Self.grouped)
        + [row.isComplete ? "yes" : "<b class=\"bad\">no</b>"]
    }
    let result = proof.request.comparesContents ? "Complete" : "Lists agree"
    let head = ["Year", "Studies", "Objects", "Readable", result]
    return rows.isEmpty ? "" : "<h2>By year</h2>" + table(head, rows, class: "numbers")
  }

  private func date(_ day: Int?) -> String { day == nil ? "no date" : Proof.date(day) }

  private func table(_ head: [String], _ rows: [[String]], class name: String = "") -> String {
    let first = head.isEmpty ? [] : ["<tr>" + head.map { "<th>\($0)" }.joined()]
    let lines = first + rows.map { "<tr>" + $0.map { "<td>\($0)" }.joined() }
    return "<table class=\"\(name)\">\n\(lines.joined(separator: "\n"))\n</table>"
  }

  private static func name(of cause: Difference.Cause) -> String {
    cause.rawValue.prefix(1).uppercased() + cause.rawValue.dropFirst().replacing("_", with: " ")
  }

  private static func grouped(_ number: Int) -> String {
    number < 1000
      ? "\(number)" : grouped(number / 1000) + ",\(String(1000 + number % 1000).dropFirst())"
  }

  private func escaped(_ text: String) -> String {
    text.replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
  }
}
