import ArgumentParser
import Base
import ClusterClient
import Imaging
import Messages
import SiteClient
import Terminal

struct UploadCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "upload",
    abstract: "Store \(ImageFormat.list) files.",
    discussion: """
      For a folder, uploads all files in it and below it. Follows links. Files that are already \
      stored are not sent again, so you can simply repeat an interrupted upload.

      ZIP and tar archives and compressed files are sent as they are. The owner's daemon unpacks \
      them, and answers for each file. On a patient's CD, which has a DICOMDIR, the viewer and the \
      copies for browsers are left out.

      A corrected DICOM file replaces the stored one. A version that was replaced before is \
      skipped, and so is an erased file.

      Searches find a picture at once. They rank it better after the owner's daemon has embedded \
      it in the background; --wait waits for that.

      EXAMPLE
        sfmedir upload scans/ --label cohort=2026-11

      JSON: a line {"type":"file"} for each file with path, status (stored, already_stored, \
      duplicate, no_picture, skipped, failed, not_tried), bytes, file_id, series_id, study_id, \
      patient_id, sealed_bytes, shadow_bytes, remarks (nearly_constant), duplicate_of, remark, \
      error, advice, code, reason; then one {"type":"summary"} with files, stored, already_stored, \
      duplicates, without_picture, skipped, failed, not_tried, bytes, sealed_bytes, shadow_bytes, \
      seconds, patients, studies, series, command_id, dropped_by_reason.

      Exit codes: 0 all pictures are stored; 1 some files failed, are damaged, were not tried, or \
      stay out as erased, removed or replaced; 65 no file is a picture, or all stay out.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "Files and folders to upload.") var paths: [String]

  @Flag(name: .shortAndLong, inversion: .prefixedNo, help: "Include subfolders.")
  var recursive = true

  @Option(
    help: ArgumentHelp("Give the uploaded series this label; repeatable.", valueName: "key=value"))
  var label: [String] = []

  @Option(name: [.customShort("j"), .long], help: "The number of folders that are sent at once.")
  var parallel = Self.defaultStreams
  static let defaultStreams = 2

  @Option(
    help: ArgumentHelp(
      "The collection for new series (default: the owner's rules, else 'default').",
      valueName: "name")) var collection: String?

  @Flag(help: "Return only when the owner has embedded all files of the site.") var wait = false

  @Flag(help: "Store DICOM files even if a correction has replaced them.") var bringBack = false

  func validate() throws {
    guard !paths.isEmpty else { throw ValidationError("give at least one file or folder") }
    try (1...64).check(parallel, of: "--parallel")
    _ = try LabelCommand.labels(label)
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let labels = try LabelCommand.labels(label)
    var collector = FileCollector(recursive: recursive)
    for path in paths { collector.add(path) }
    guard !collector.items.isEmpty || !collector.failures.isEmpty else {
      throw CommandFailure(
        .notFound, "no files in \(paths.joined(separator: ", "))",
        advice: "check the paths")
    }
    let owner = try await connection.site(.imageOwner, output)
    let progress = ProgressReporter(output: output)
    progress.start()
    let uploader = Uploader(
      target: ImageOwnerTarget(owner, collection: collection ?? "", bringsBack: bringBack),
      concurrency: parallel, progress: { progress.update($0) })
    var items = collector.items
    for index in items.indices { items[index].labels = labels }
    let outcomes = await uploader.run(items) { output.emit(UploadReport.line(of: $0)) }
    await progress.finish()
    let report = UploadReport(
      outcomes: outcomes, unreadable: collector.failures, skipped: collector.skipped,
      seconds: progress.current.elapsedSeconds)
    report.print(as: owner.command, to: output)
    let unlabelled = labels.isEmpty ? [] : Self.filesToLabel(outcomes)
    let hasLabelled = try await Labeller(owner).apply(labels, toFiles: unlabelled)
    if hasLabelled { output.remark("files that were already stored have the labels too") }
    if hasLabelled || report.stored > 0 { output.printUndo(of: owner.command) }
    if collection != nil, report.alreadyStored > 0 {
      output.remark(
        "series that were already stored stay where they are; see 'sfmedir admin collection move'")
    }
    if report.allStored, report.storedNothing, report.dropped > 0 {
      throw CommandFailure(
        .badInput,
        "nothing was stored: the archive has left out \(Units.count(report.dropped, "file"))",
        advice: "--json says why each file was skipped")
    }
    if report.allStored, report.storedNothing {
      throw CommandFailure(
        .badInput,
        "nothing was stored: \(printable(paths.joined(separator: ", "))) has no picture to store",
        advice: "supported are \(ImageFormat.list) files; --json says why each file was skipped")
    }
    if wait { try await EmbeddingWait(owner: owner, output: output).run() }
    return report.allStored && !report.hasOverruled
      ? .success : report.onlyFailure?.status ?? .someFailed
  }

  /// The stored files of each series that has a file which was not sent, and so has no labels yet.
  private static func filesToLabel(_ outcomes: [UploadOutcome]) -> [FileID] {
    var series: Set<[UInt8]> = []
    for case .alreadyStored(let reply) in outcomes.map(\.result) { series.insert(reply.seriesID) }
    var seen: Set<FileID> = []
    return outcomes.compactMap(\.stored).filter { series.contains($0.seriesID) }
      .compactMap { FileID($0.fileID) }.filter { seen.insert($0).inserted }
  }
}
