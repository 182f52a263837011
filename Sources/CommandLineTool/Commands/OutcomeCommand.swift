import ArgumentParser
import Base
import ClusterClient
import Dicom
import Messages
import RPC
import Terminal

struct OutcomeCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "outcome",
    abstract: "Add diagnoses and reports to studies, and export them as labels.",
    discussion: """
      EXAMPLE
        sfmedir outcome import pathology.csv
      """,
    subcommands: [OutcomeImportCommand.self, OutcomeExportCommand.self])
}

struct OutcomeImportCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "import",
    abstract: "Add outcomes from HL7 or CSV files to the studies with their accession numbers.",
    discussion: """
      Pathology beats follow-up, and follow-up beats a report. Other sites see the code, but not \
      the text. Rows without a stored study are not kept: import the file again later. \
      docs/formats/outcomes.md describes the files.

      EXAMPLE
        sfmedir outcome import pathology.csv reports.hl7

      JSON: a line {"type":"outcome"} for each row with path, accession, status (imported, \
      unchanged, unmatched, failed), images, error, advice, code, reason; then one \
      {"type":"summary"} with imported, unchanged, unmatched, failed.

      Exit codes: 0; 1 some rows are unmatched or failed; 65 a file is invalid.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "HL7 ORU or CSV files.") var files: [String]

  private enum Status: String, CaseIterable {
    case imported, unchanged, unmatched, failed
  }

  private static func rows(of path: String) throws -> [(path: String, row: ImportedOutcome)] {
    let bytes = try Files.contents(of: path, limitBytes: 256 << 20)
    do { return try ImportedOutcome.read(bytes).map { (path, $0) } } catch {
      throw CommandFailure(
        .badInput, "\(printable(path)): \(error)", advice: "nothing was imported")
    }
  }

  /// Whether the row's patient has its accession number. True if the row names no patient.
  private func matchesPatient(_ row: ImportedOutcome, _ cluster: ClusterConnection) async throws
    -> Bool
  {
    for patient in row.patientIDs {
      var request = ListOwnImagesRequest(patient: patient)
      while true {
        let page = try await connection.callOwner(
          cluster.imageOwner(), ImageOwnerMethods.listOwnImages, request,
          timeout: .seconds(connection.timeout ?? 600))
        if page.images.contains(where: { $0.tags?.dicom?.accession == row.accession }) {
          return true
        }
        guard page.more, let last = page.images.last else { break }
        request.after = last.imageID
      }
    }
    return row.patientIDs.isEmpty
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let rows = try files.flatMap(Self.rows)
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    let owner = try cluster.imageOwner()
    var counts: [Status: Int] = [:]
    var failures: [CommandFailure] = []
    for (path, row) in rows {
      var line: JSONObject = [
        "type": "outcome", "path": .string(path), "accession": .string(row.accession),
      ]
      var status = Status.failed
      let outcome = CaseOutcome(
        code: row.code, system: row.system, source: row.source, date: row.date, text: row.text)
      do {
        var reply = ImportOutcomeReply()
        if try await matchesPatient(row, cluster) {
          reply = try await connection.callOwner(
            owner, ImageOwnerMethods.importOutcome,
            ImportOutcomeRequest(accession: row.accession, outcome: outcome),
            timeout: .seconds(connection.timeout ?? 600))
        }
        status = reply.images == 0 ? .unmatched : reply.changed == 0 ? .unchanged : .imported
        line["images"] = JSONValue(reply.images)
      } catch {
        let failure = CommandFailure(error, during: "importing \(printable(row.accession))")
        // Other failures would repeat with each row.
        guard [.badInput, .inputOutput].contains(failure.status) else { throw failure }
        failure.add(to: &line)
        failures.append(failure)
      }
      if status == .unmatched {
        let study = row.patientIDs.isEmpty ? "study" : "study of the patient in PID-3"
        failures.append(
          CommandFailure(
            .notFound, "no \(study) has the accession number \(printable(row.accession))")
        )
      }
      line["status"] = .string(status.rawValue)
      counts[status, default: 0] += 1
      output.emit(line)
    }
    output.fail(items: failures)
    var summary: JSONObject = ["type": "summary"]
    for status in Status.allCases { summary[status.rawValue] = JSONValue(counts[status] ?? 0) }
    output.emit(summary)
    output.print(Status.allCases.map { "\(counts[$0] ?? 0) \($0)" }.joined(separator: ", "))
    return failures.isEmpty ? .success : .someFailed
  }
}

struct OutcomeExportCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "export",
    abstract: "Write the coded outcomes of this owner's pictures as labels for training.",
    discussion: """
      The CSV file has the columns image_id, group, code, system, source. The images of one \
      patient have the same group. Withheld patients are left out.

      EXAMPLE
        sfmedir outcome export --out labels.csv

      JSON: one line {"type":"summary"} with path, labels, patients.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @Option(help: ArgumentHelp("The CSV file. It is replaced if it exists.", valueName: "file"))
  var out: String

  struct Labels {
    private(set) var rows: [String] = []
    private(set) var groups: [String: Int] = [:]

    mutating func add(_ image: OwnImage) {
      guard !image.withheld, let tags = image.tags, tags.width > 0, let dicom = tags.dicom,
        let outcome = tags.outcome, !outcome.code.isEmpty
      else { return }
      let patient = dicom.patientID.isEmpty ? dicom.studyUid : dicom.patientID
      let group = groups[patient] ?? groups.count + 1
      groups[patient] = group
      let texts = [outcome.code, outcome.system, outcome.source].map {
        "\"" + $0.replacing("\"", with: "\"\"") + "\""
      }
      rows.append("\(image.imageID.hex),\(group),\(texts.joined(separator: ","))\n")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try OutputPaths.check([out])
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    var labels = Labels()
    var unreadable: [OwnImage] = []
    try await ImageLister(cluster.imageOwner(), timeouts: connection.timeouts).pages { page in
      unreadable += page.filter { !$0.problem.isEmpty }
      for image in page { labels.add(image) }
    }
    try Files.write(
      Array(("image_id,group,code,system,source\n" + labels.rows.joined()).utf8), to: out)
    let (count, patients) = (labels.rows.count, labels.groups.count)
    output.emit([
      "type": "summary", "path": .string(out), "labels": JSONValue(count),
      "patients": JSONValue(patients),
    ])
    output.print("\(Units.count(count, "label")) of \(Units.count(patients, "patient"))")
    return ListCommand.reportProblems(of: unreadable, output)
  }
}
