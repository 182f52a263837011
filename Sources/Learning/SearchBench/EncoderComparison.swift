import Base
import Cases
import DevCluster
import HashTraining
import Messages
import RPC
import Similarity
import Terminal

/// Compares two encoders by how well their embeddings predict what reports affirm. Labels and
/// validation are those of a user's daemon (docs/design/search.md#learning-from-reports).
struct EncoderComparison: Sendable {
  /// The validations of one finding, by the present encoder and by the other one.
  private struct Row {
    let name: String
    let present: FindingValidation
    let other: FindingValidation
    let aurocs: (present: Double, other: Double)

    /// Which encoder is ahead by two standard errors of the difference (Hanley and McNeil, 1982).
    /// Both see the same patients, so the true error is smaller.
    var better: String {
      let with = Double(present.present)
      let without = Double(present.absent)
      let variance = [aurocs.present, aurocs.other].reduce(0.0) { sum, area in
        let ofWith = (with - 1) * (area / (2 - area) - area * area)
        let ofWithout = (without - 1) * (2 * area * area / (1 + area) - area * area)
        return sum + (area * (1 - area) + ofWith + ofWithout) / (with * without)
      }
      let gain = aurocs.other - aurocs.present
      return gain * gain <= 4 * variance ? "" : gain > 0 ? "other" : "present"
    }
  }

  /// The present encoder, and the other one.
  private let encoders: [SearchNetworks.Encoder]
  private var rows: [Row] = []
  private var pictures = 0
  private var leftOut = 0
  private var times: [Duration] = [.zero, .zero]

  init(
    _ present: SearchNetworks.Encoder, with other: SearchNetworks.Encoder, on all: ReportedCases,
    _ output: Output
  ) async throws {
    encoders = [present, other]
    let reader = FindingReader(all.findings)
    let numbers = Array(reader.findings.indices)
    let labels = all.cases.map { one in
      zip(
        reader.labels(on: numbers, among: one.labels),
        reader.verdicts(on: numbers, in: [one.report])
      ).map { ($0?.verdict ?? $1).isPresent }
    }
    // Embedding can take an hour, so first see whether it can show anything.
    let isEnough = numbers.contains { finding in
      [true, false].allSatisfy { value in
        let cases = zip(all.cases, labels).filter { $1[finding] == value }
        return Set(cases.map(\.0.patient)).count >= FindingValidation.fewestPatients
      }
    }
    guard isEnough else { throw Self.tooFew(all.cases.count) }
    let examples = try await embed(all.cases, labels, output)
    let heads = await blocking { examples.map { FindingHead($0).validations } }
    for (finding, (present, other)) in zip(reader.findings, zip(heads[0], heads[1])) {
      guard let first = present.auroc, let second = other.auroc else { continue }
      rows.append(Row(name: finding.name, present: present, other: other, aurocs: (first, second)))
    }
    if rows.isEmpty { throw Self.tooFew(pictures) }
  }

  private static func tooFew(_ count: Int) -> CommandFailure {
    CommandFailure(
      .badInput,
      "in \(Units.count(count, "case")) with a report, no finding has"
        + " \(FindingValidation.fewestPatients) patients with it and as many without",
      advice: "check --modality, raise --cases, or import more reports")
  }

  /// Returns the examples of each encoder. Both have the same cases.
  private mutating func embed(_ cases: [ReportedCases.Case], _ labels: [[Bool?]], _ output: Output)
    async throws -> [[FindingExample]]
  {
    let line = ProgressLine(output, messageInterval: .seconds(60))
    defer { line.end() }
    var examples: [[FindingExample]] = [[], []]
    let step = min(ProcessTable.processorCount, 8)
    for first in stride(from: 0, to: cases.count, by: step) {
      if Interruption.happened { throw CancellationError() }
      line.show("\(first) of \(cases.count)")
      let numbers = first..<min(first + step, cases.count)
      var files: [[UInt8]] = []
      for number in numbers {
        do { files.append(try await cases[number].file()) } catch let error as RPCError
          where error.code == .notFound
        {
          files.append([])
        }
      }
      let found = try await blocking { [encoders, files] in
        try encoders.map { try $0.embeddings(ofFiles: files) }
      }
      for (at, number) in numbers.enumerated() {
        let both = found.compactMap { $0[at] }
        guard both.count == encoders.count else { continue }
        let one = cases[number]
        let patient = UInt64(bigEndian: sha256(Array(one.patient.utf8)), at: 0) ?? 0
        for (which, (embedding, time)) in both.enumerated() {
          times[which] += time
          examples[which].append(
            FindingExample(
              embedding: embedding, patient: patient, findings: labels[number],
              setup: one.setup + [one.kind.title]))
        }
      }
    }
    pictures = examples[0].count
    leftOut = cases.count - pictures
    return examples
  }

  func show(to output: Output) {
    func fixed(_ value: Double) -> String { Units.fixed(value, digits: 2) }
    var table = Table(
      [.init("finding")] + ["with", "without", "present", "other"].map { .init($0, .right) }
        + [.init("clearly better")])
    for row in rows {
      table.add([
        printable(row.name), "\(row.present.present)", "\(row.present.absent)",
        fixed(row.aurocs.present), fixed(row.aurocs.other), row.better,
      ])
      output.emit([
        "type": "finding", "name": .string(row.name), "with": JSONValue(row.present.present),
        "without": JSONValue(row.present.absent), "present_auroc": JSONValue(row.aurocs.present),
        "other_auroc": JSONValue(row.aurocs.other), "better": .string(row.better),
      ])
    }
    output.print(table)
    var line: JSONObject = [
      "type": "comparison", "pictures": JSONValue(pictures), "left_out": JSONValue(leftOut),
    ]
    for (which, role) in ["present", "other"].enumerated() {
      let mean =
        rows.reduce(0) { $0 + (which == 0 ? $1.aurocs.present : $1.aurocs.other) }
        / Double(rows.count)
      let offered = rows.count { (which == 0 ? $0.present : $0.other).obstacle == nil }
      let milliseconds = (times[which] / pictures).wholeMilliseconds
      line[role] = .object([
        "encoder": .string(encoders[which].name), "version": .string(encoders[which].version),
        "mean_auroc": JSONValue(mean), "offered_findings": JSONValue(offered),
        "encode_ms": JSONValue(milliseconds),
      ])
      output.print(
        "\(role): \(printable(encoders[which].name)), mean AUROC \(fixed(mean)),"
          + " \(Units.count(offered, "finding")) good enough to offer, \(milliseconds) ms a picture"
      )
    }
    output.emit(line)
    output.print(
      "AUROC for unseen patients, on \(Units.count(pictures, "picture")); 0.5 is chance."
        + (leftOut == 0 ? "" : " \(leftOut) had no usable picture.")
        + (rows.allSatisfy(\.better.isEmpty)
          ? " No difference is beyond chance; more --cases may show one." : ""))
  }
}
