import ArgumentParser
import Base
import ClusterClient
import Dicom
import ImagePipeline
import Imaging
import Messages
import RPC
import Terminal

struct LabelCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "label",
    abstract: "Set or remove labels, such as diagnoses and reports.",
    usage: """
      sfmedir label <target>... <key=value>... [--remove <key>]
      sfmedir label --import <file> [--remove <key>]
      sfmedir label --export <file>
      """,
    discussion: """
      A target is a stored file or a folder of them, an id from 'sfmedir ls', the UID of a study, \
      series or instance, or an accession number. An id stands for its whole series. Labels of a \
      study also reach files that join it later.

      In a CSV file, one column names the targets: path, id (of one file), uid, study_uid, \
      series_uid, instance_uid or accession. Each other column is a key. An empty cell changes \
      nothing, and (none) removes the label. HL7 results set, correct and withdraw the labels \
      diagnosis and report. The latest statement wins.

      Labels stay at this site. Only a diagnosis of one word, such as C71.1, goes to the sites \
      that may open the image. docs/formats/labels.md has the details.

      EXAMPLE
        sfmedir label scans/case-17/ diagnosis=glioma grade=4
        sfmedir label A-0815 --remove grade
        sfmedir label --import labels.csv

      JSON: a line {"type":"label"} for each target with origin, target, status (changed, \
      unchanged, skipped, unmatched, failed), images, changed_images, outranked_images, error, \
      advice, code, reason; then one {"type":"summary"} with the number for each status. With \
      --export only one {"type":"summary"} with path, images, patients.

      Exit codes: 0; 1 some targets are unmatched or failed; 65 a file is invalid; 66 the only \
      target is unmatched.
      """)

  @Argument(help: ArgumentHelp("Targets, and labels as key=value.", valueName: "target"))
  var words: [String] = []

  @Option(help: ArgumentHelp("Remove this key from all targets; repeatable.", valueName: "key"))
  var remove: [String] = []

  @Flag(help: "An id stands for its file, not for its series.") var file = false

  @Option(
    name: .customLong("import"), parsing: .upToNextOption,
    help: ArgumentHelp("Read targets and labels from CSV or HL7 files.", valueName: "file"))
  var imported: [String] = []

  @Option(
    help: ArgumentHelp(
      "Write this owner's labelled pictures as CSV, for training. Withheld patients, reports, "
        + "and labels with the patient's name or id are left out.", valueName: "file"))
  var export: String?

  @OptionGroup var connection: ConnectionOptions

  private enum Status: String, CaseIterable {
    case changed, unchanged, skipped, unmatched, failed
  }

  /// Throws `ValidationError` if a text is not key=value, or if the owner would refuse the labels.
  static func labels(_ texts: [String], removing keys: [String] = []) throws -> [Label] {
    let labels =
      try texts.map { text in
        guard let (key, value) = keyAndValue(text), !value.isEmpty else {
          throw ValidationError("a label must be key=value, not '\(text)'")
        }
        return Label(writtenKey: key, value: value)
      } + keys.map { Label(key: Label.key(from: $0)) }
    do throws(PipelineError) { try labels.check() } catch { throw ValidationError("\(error)") }
    return labels
  }

  /// A file wins over any other meaning of its name.
  private func isLabel(_ word: String) -> Bool { word.contains("=") && !Runtime.disk.exists(word) }

  private func givenLabels() throws -> [Label] {
    try Self.labels(words.filter(isLabel), removing: remove)
  }

  func validate() throws {
    let (labels, targets) = (try givenLabels(), words.filter { !isLabel($0) })
    guard [export != nil, !imported.isEmpty, !targets.isEmpty].count(where: { $0 }) == 1,
      !targets.contains("")
    else { throw ValidationError("give either targets, --import or --export") }
    guard export == nil || labels.isEmpty else { throw ValidationError("--export takes no labels") }
    guard targets.isEmpty || !labels.isEmpty else {
      throw ValidationError("give labels as key=value, or --remove; 'sfmedir ls' shows the labels")
    }
  }

  private func rows() throws -> [LabelRow] {
    let given = try givenLabels()
    var rows = try imported.flatMap {
      try LabelFile.rows(
        of: Runtime.disk.read($0, maximumBytes: LabelFile.maximumBytes), path: $0)
    }
    for word in words where !isLabel(word) {
      let target: LabelTarget =
        if Runtime.disk.exists(word) {
          .path(word)
        } else if let id = FileID(hex: word) {
          file ? .id(id) : .series(of: id)
        } else if word.count(where: { $0 == "." }) > 1, DicomUID.isValid(word) {
          .uid(word)
        } else if ImageFormat.fileEndings.contains(where: { word.hasSuffix(".\($0)") }) {
          .path(word)
        } else {
          .accession(word)
        }
      rows.append(LabelRow(target: target, labels: []))
    }
    for index in rows.indices where rows[index].skipped.isEmpty {
      rows[index].labels = rows[index].labels.filter { given[$0.key] == nil } + given
      if rows[index].labels.isEmpty { rows[index].skipped = "the row has no label" }
    }
    return rows
  }

  /// A word of as many digits as `ls` shows is an image's id if there is such an image. Otherwise
  /// it is an accession number.
  private func completed(_ row: LabelRow, _ complete: IDCompletion) async throws -> LabelRow {
    guard imported.isEmpty, case .accession(let word) = row.target,
      let prefix = IDPrefix(word)
    else { return row }
    do {
      let id = try await complete(prefix)
      return LabelRow(target: file ? .id(id) : .series(of: id), labels: row.labels)
    } catch let error as RPCError where error.reason == .notStored { return row }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let export { return try await write(export, output) }
    let rows = try rows()
    let skipped = rows.filter { !$0.skipped.isEmpty }
    for row in skipped.prefix(Self.namedSkips) {
      output.remark("\(row.origin): skipped, because \(row.skipped)")
    }
    guard rows.count > skipped.count else {
      throw CommandFailure(
        .badInput, "\(printable(imported.joined(separator: ", "))): no row has a label",
        advice: "add a column such as diagnosis; HL7 results must be final or corrected")
    }
    let owner = try await connection.remote(.imageOwner, output)
    let (labeller, complete) = (Labeller(owner), IDCompletion(owner))
    var (counts, failures) = ([Status: Int](), [CommandFailure]())
    var sum = LabelImagesReply()
    for row in rows {
      var line: JSONObject = [
        "type": "label", "origin": .string(row.origin), "target": .string(row.target.text),
      ]
      let status: Status
      guard row.skipped.isEmpty else {
        (line["status"], line["error"]) = ("skipped", .string(row.skipped))
        counts[.skipped, default: 0] += 1
        output.emit(line)
        continue
      }
      do {
        let reply = try await labeller.apply(completed(row, complete))
        status = reply.changed == 0 ? .unchanged : .changed
        (line["images"], line["changed_images"]) = (
          JSONValue(reply.images), JSONValue(reply.changed)
        )
        line["outranked_images"] = JSONValue(reply.outranked)
        sum.add(reply)
        if reply.outranked > 0 { output.remark(Self.remark(onOutranked: row)) }
      } catch {
        let failure = CommandFailure(error)
        // Other failures would repeat with each row.
        guard [.notFound, .badInput, .inputOutput].contains(failure.status) else {
          output.fail(items: failures)
          throw failure
        }
        status = failure.status == .notFound ? .unmatched : .failed
        failure.add(to: &line)
        failures.append(failure)
      }
      line["status"] = .string(status.rawValue)
      counts[status, default: 0] += 1
      output.emit(line)
    }
    output.fail(items: failures)
    var summary: JSONObject = ["type": "summary"]
    for status in Status.allCases { summary[status.rawValue] = JSONValue(counts[status] ?? 0) }
    output.emit(summary)
    if rows.count == 1, let failure = failures.first { return failure.status }
    let noun = imported.isEmpty ? "target" : "row"
    output.print(
      "\(Units.count(sum.changed, "file")) changed, "
        + "\(sum.images - min(sum.images, sum.changed)) unchanged"
        + (skipped.isEmpty ? "" : "; \(skipped.count) of \(Units.count(rows.count, noun)) skipped")
        + (failures.isEmpty ? "" : "; \(failures.count) of \(Units.count(rows.count, noun)) failed")
    )
    return failures.isEmpty ? .success : .someFailed
  }

  private static let namedSkips = 20

  private static func remark(onOutranked row: LabelRow) -> String {
    (row.origin.isEmpty ? printable(row.target.text) : row.origin)
      + ": the stored diagnosis stays, because it is later, another one, or a correction"
  }

  private func write(_ path: String, _ output: Output) async throws -> ExitStatus {
    try OutputPaths.check([path])
    var sheet = LabelSheet()
    var unreadable: [FileEntry] = []
    try await connection.remote(.imageOwner, output).listFiles { page in
      unreadable += page.filter { !$0.problem.isEmpty }
      for image in page { sheet.add(image) }
    }
    try Runtime.disk.write(sheet.bytes, to: path)
    let (images, patients) = (sheet.rows.count, sheet.groups.count)
    output.emit([
      "type": "summary", "path": .string(path), "images": JSONValue(images),
      "patients": JSONValue(patients),
    ])
    output.print(
      "\(printable(path)): \(Units.count(images, "picture")) of \(Units.count(patients, "patient"))"
    )
    if images > 0 { output.print("labels: \(printable(sheet.keys.joined(separator: ", ")))") }
    return ListCommand.reportProblems(of: unreadable, output)
  }
}

/// The CSV file of `label --export`. The pictures of one patient have the same group.
struct LabelSheet {
  private(set) var rows: [(id: String, group: Int, labels: [Label])] = []
  private(set) var groups: [String: Int] = [:]

  mutating func add(_ image: FileEntry) {
    guard !image.withheld, let tags = image.tags, tags.noCase.isEmpty else { return }
    let omitted = [Label.patient, Label.study, Label.report, "group", "image_id"]
    let labels = tags.labels.filter { !omitted.contains($0.key) && !tags.namesPatient($0.value) }
    if labels.isEmpty { return }
    let names = [tags.patient.name.joined(separator: " "), tags.labels["group"] ?? ""]
    let patient = names.first { !$0.isEmpty } ?? image.fileID.hex
    let group = groups[patient] ?? groups.count + 1
    groups[patient] = group
    rows.append((image.fileID.hex, group, labels))
  }

  var keys: [String] { Set(rows.flatMap { $0.labels.map(\.key) }).sorted() }

  var bytes: [UInt8] {
    let keys = keys
    let lines =
      [["image_id", "group"] + keys]
      + rows.map { row in [row.id, "\(row.group)"] + keys.map { row.labels[$0] ?? "" } }
    return lines.flatMap(CSVWriter.line)
  }
}
