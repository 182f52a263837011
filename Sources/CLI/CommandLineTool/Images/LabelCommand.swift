import ArgumentParser
import Base
import Cases
import ClusterClient
import Imaging
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct LabelCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "label",
    abstract: "Set or remove labels, such as diagnoses and reports.",
    usage: """
      sfmedir label <target>... <key=value>... [--remove <key>]
      sfmedir label --import <file> [--dry-run] [--remove <key>]
      sfmedir label --export <file>
      sfmedir label --waiting [--drop <id>...]
      """,
    discussion: """
      A target is the id of a patient, study, series or file, a UID, an accession number, a stored \
      file, or a folder of them. A folder stands for each series that it has completely, and else \
      for its files. A label reaches all files below its target, also later ones, unless a \
      narrower level has the same key. New values replace all values of their key. A diagnosis \
      also replaces earlier ones below its target.

      In a CSV file or a workbook, a column names the targets: path, id, sha256, uid, study_uid, \
      series_uid, instance_uid, accession, or patient_id with study_date. The columns level, frame \
      and box work like the options. Each other column is a key. Several rows of one target give \
      several values. An empty cell or NA changes nothing, and (none) removes the label. If a row \
      is wrong, is ambiguous or contradicts its case, no row is imported.

      HL7 results set, correct and withdraw the labels diagnosis and report. The latest statement \
      wins. Changes and merges of patients (ADT) apply in order with them. A result or a merge \
      waits if its pictures are not stored yet.

      Labels stay at this site. Only a diagnosis goes to the sites that may open the series, if \
      its words are known or approved ('sfmedir admin review'). See docs/formats/labels.md.

      EXAMPLE
        sfmedir label scans/case-17/ diagnosis=glioma grade=4
        sfmedir label ef3a5c81d2e1 finding=nodule finding=effusion
        sfmedir label ef3a5c81d2e1 --level patient smoker=yes
        sfmedir label f80c11d7e95a finding=nodule --box 120,80,40,40
        sfmedir label A-0815 --remove grade
        sfmedir label --import labels.xlsx --dry-run

      JSON: a line {"type":"label"} for each target with origin, target, status (changed, \
      unchanged, waiting, doubt, skipped, unmatched, failed), ids, files, remark, unread, \
      replaced, error, advice, code, reason; then one {"type":"summary"} with the number for each \
      status, unused, and command_id or dry_run. With --export only one {"type":"summary"} with \
      path, files, patients. With --waiting a line {"type":"waiting"} for each message with id, \
      accession, patient_ids, is_merge, reason, received_at_milliseconds, \
      expires_at_milliseconds; with --drop a line {"type":"waiting"} with id and dropped.

      Exit codes: 0; 1 some targets are unmatched, failed or in doubt; 65 a file is invalid; 66 \
      the only target is unmatched.
      """)

  @Argument(help: ArgumentHelp("Targets, and labels as key=value.", valueName: "target"))
  var words: [String] = []

  @Option(help: ArgumentHelp("Remove this key from all targets; repeatable.", valueName: "key"))
  var remove: [String] = []

  @Option(help: "Label each target's patient, study, series or file.") var level: SubjectLevel?

  @Option(help: ArgumentHelp("The frame of a file that the labels mark, from 1.", valueName: "n"))
  var frame: Int?

  @Option(
    help: ArgumentHelp(
      "The part of a file that the labels mark, in pixels.", valueName: "x,y,width,height"))
  var box: String?

  @Option(
    name: .customLong("import"), parsing: .upToNextOption,
    help: ArgumentHelp("Read targets and labels from tables or HL7 files.", valueName: "file"))
  var imported: [String] = []
  @Flag(help: "With --import: show what would change, and change nothing.") var dryRun = false
  @OptionGroup var reading: TableOptions
  @Flag(help: "List the HL7 results and merges that wait for their pictures.") var waiting = false

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp("With --waiting: drop these messages for good.", valueName: "id"))
  var drop: [String] = []

  @Option(
    help: ArgumentHelp(
      "Write your site's labelled pictures as CSV, for training. Withheld patients, reports, "
        + "and labels with the patient's name or id are left out.", valueName: "file"))
  var export: String?

  @OptionGroup var connection: ConnectionOptions

  /// Parses labels given as key=value, and adds a removal for each of `keys`. Throws
  /// `ValidationError` if a text is not key=value, or if the owner would refuse the labels.
  static func labels(_ texts: [String], removing keys: [String] = []) throws -> [Label] {
    let labels =
      try texts.map { text in
        guard let (key, value) = keyAndValue(text), !value.isEmpty else {
          throw ValidationError("a label must be key=value, not '\(text)'")
        }
        return Label(writtenKey: key, value: value)
      } + keys.map { Label(key: Label.key(from: $0)) }
    do { try labels.checkAsChange() } catch { throw ValidationError("\(error)") }
    return labels
  }

  /// Returns whether an argument is a label. The name of an existing file never is.
  private func isLabel(_ word: String) -> Bool { word.contains("=") && !Runtime.disk.exists(word) }

  private func givenLabels() throws -> [Label] {
    try (1...1_000_000).check(frame, of: "--frame")
    let region = box.flatMap(PictureRegion.init(text:))
    if let box, region == nil {
      throw ValidationError("--box must be X,Y,WIDTH,HEIGHT in pixels, not '\(box)'")
    }
    return try Self.labels(words.filter(isLabel), removing: remove).map {
      $0.placed(frameNumber: UInt32(frame ?? 0), box: region)
    }
  }

  func validate() throws {
    let labels = try givenLabels()
    let targets = words.filter { !isLabel($0) }
    guard [export != nil, !imported.isEmpty, !targets.isEmpty, waiting].count(where: { $0 }) == 1,
      !targets.contains("")
    else { throw ValidationError("give either targets, --import, --export or --waiting") }
    guard export == nil && !waiting || labels.isEmpty && level == nil else {
      throw ValidationError("--export and --waiting take no labels and no level")
    }
    guard drop.isEmpty || waiting, drop.allSatisfy({ IDPrefix($0) != nil }) else {
      throw ValidationError("--drop needs --waiting, and ids from its list")
    }
    guard !imported.isEmpty || !dryRun && reading.encoding == nil && reading.sheet == nil else {
      throw ValidationError("--dry-run, --encoding and --sheet need --import")
    }
    guard
      frame == nil && box == nil || labels.contains(where: \.hasPlace) && level ?? .file == .file
    else {
      throw ValidationError("--frame and --box need a file and a label such as finding=nodule")
    }
    guard targets.isEmpty || !labels.isEmpty else {
      throw ValidationError("give labels as key=value, or --remove; 'sfmedir ls' shows the labels")
    }
  }

  private func rows(_ output: Output) throws -> [LabelAssignment] {
    let given = try givenLabels()
    var rows: [LabelAssignment] = []
    for path in imported {
      let file = try LabelFile(reading.bytes(of: path), path: path, reading.options)
      for remark in file.remarks { output.remark(printable("\(path): \(remark)")) }
      rows += file.rows
    }
    for word in words where !isLabel(word) {
      let target: CaseName =
        if Runtime.disk.exists(word) {
          .path(word)
        } else if let subject = Subject([UInt8](hex: word.withoutOuterBlanks) ?? []) {
          .id(subject)
        } else if ImageFormat.fileEndings.contains(where: { word.hasSuffix(".\($0)") }) {
          .path(word)
        } else if IDPrefix(word) == nil, word.contains(".") || word.utf8.count > 16 {
          // The owner tries a UID as an accession number too.
          .uid(word.withoutOuterBlanks)
        } else {
          .accession(word.withoutOuterBlanks)
        }
      rows.append(LabelAssignment(target: target, labels: []))
    }
    for index in rows.indices where rows[index].skipped.isEmpty && rows[index].takesLabels {
      rows[index].labels = rows[index].labels.filter { given[$0.key] == nil } + given
      if let level, rows[index].level == .unspecified { rows[index].level = level }
      if rows[index].labels.isEmpty { rows[index].skipped = "the row has no label" }
      try Task.checkCancellation()
      try rows[index].findFiles()
    }
    return rows
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let export { return try await write(export, output) }
    if waiting {
      let sheet = WaitingSheet(
        owner: try await connection.site(.imageOwner, output), output: output)
      return try await drop.isEmpty ? sheet.list() : sheet.drop(drop.compactMap { IDPrefix($0) })
    }
    var rows = try rows(output)
    let skipped = rows.filter { !$0.skipped.isEmpty }
    for row in skipped.prefix(Self.namedSkips) {
      output.remark("\(row.origin): skipped, because \(row.skipped)")
    }
    for row in rows {
      for part in row.unread { output.remark("\(row.origin): not imported: \(part)") }
    }
    guard rows.count > skipped.count else {
      let files = printable(imported.joined(separator: ", "))
      guard rows.contains(where: { $0.message != nil }) else {
        throw CommandFailure(
          .badInput, "\(files): no row has a label", advice: "add a column such as diagnosis")
      }
      throw CommandFailure(
        .badInput, "\(files): no message has anything that the archive uses",
        advice: "it takes results with a text or a code (ORU, MDM), and changes of patients (ADT)")
    }
    let owner = try await connection.site(.imageOwner, output)
    guard imported.isEmpty else { return try await importRows(rows, at: owner, output) }
    for index in rows.indices {
      guard case .accession(let word) = rows[index].target,
        let subject = try await Subject(
          IDCompletion(owner, at: .imageOwner).id(beginning: word) ?? [])
      else { continue }
      rows[index].target = .id(subject)
    }
    let command = owner.command
    do {
      let results = try await Labeller(owner).apply(rows)
      return LabelReport(rows: rows, results: results, noun: "target").print(
        as: command, to: output)
    } catch let error as RPCError {
      // Earlier calls may have changed labels, so the person needs the id.
      throw CommandFailure(error, during: "setting labels as command \(command.bytes.shortID)")
    }
  }

  private static let namedSkips = 20

  private func importRows(_ rows: [LabelAssignment], at owner: Site, _ output: Output) async throws
    -> ExitStatus
  {
    let progress = ProgressLine(output)
    let done: LabelImport.Report
    do {
      defer { progress.end() }
      done = try await LabelImport(rows, at: owner).run(isPreview: dryRun) { stage, done, total in
        progress.show("\(stage.rawValue) \(done) of \(total)")
      }
    } catch let interruption as LabelImport.Interruption {
      var failure = CommandFailure(interruption.cause, during: "importing")
      failure.advice = interruption.advice
      // After Ctrl-C no failure is printed.
      if Task.isCancelled { output.remark(failure.advice) }
      throw failure
    }
    let report = LabelReport(rows: rows, results: done.results, noun: "row")
    if done.isRefused { throw report.refusal(output) }
    return dryRun ? report.printPreview(to: output) : report.print(as: owner.command, to: output)
  }

  private func write(_ path: String, _ output: Output) async throws -> ExitStatus {
    try OutputPaths.check([path])
    var sheet = LabelSheet()
    var unreadable: [FileEntry] = []
    try await connection.site(.imageOwner, output).listFiles { page in
      unreadable += page.filter { !$0.problem.isEmpty }
      for file in page { sheet.add(file) }
    }
    try Runtime.disk.write(sheet.bytes, to: path)
    let patients = sheet.groups.count
    output.emit([
      "type": "summary", "path": .string(path), "files": JSONValue(sheet.files),
      "patients": JSONValue(patients),
    ])
    output.print(
      "\(printable(path)): \(Units.count(sheet.files, "file")) of "
        + Units.count(patients, "patient")
    )
    if sheet.files > 0 { output.print("labels: \(printable(sheet.keys.joined(separator: ", ")))") }
    return ListCommand.reportProblems(of: unreadable, output)
  }
}
