import ArgumentParser
import Base
import ClusterClient
import Imaging
import Messages
import Terminal

struct UploadCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "upload",
    abstract: "Store \(ImageFormat.list) files.",
    discussion: """
      For a folder, uploads all files in it and below it. Follows links. Images that are \
      already stored are not sent again, so you can simply repeat an interrupted upload.

      Unpack ZIP files and other archives first. On a patient's CD, which has a DICOMDIR, the \
      viewer and the copies for browsers are left out.

      Searches find a picture at once. They rank it better after the owner's daemon has embedded \
      it in the background; --wait waits for that.

      EXAMPLE
        sfmedir upload scans/ --label cohort=2026-11

      JSON: a line {"type":"file"} for each file with path, status (stored, already_stored, \
      duplicate, not_an_image, skipped, failed, not_tried), bytes, image_id, sealed_bytes, \
      shadow_bytes, remarks (nearly_constant), duplicate_of, remark, error, advice, code, \
      reason; then one {"type":"summary"} with files, stored, already_stored, duplicates, \
      not_images, skipped, failed, not_tried, bytes, sealed_bytes, shadow_bytes, seconds.

      Exit codes: 0 all images are stored; 1 some files failed, are damaged or were not \
      tried; 65 no file is an image.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "Files and folders to upload.") var paths: [String]

  @Flag(name: .shortAndLong, inversion: .prefixedNo, help: "Include subfolders.")
  var recursive = true

  @Option(
    help: ArgumentHelp("Give all files this label; repeatable.", valueName: "key=value"))
  var label: [String] = []

  @Option(name: [.customShort("j"), .long], help: "Number of concurrent uploads.")
  var parallel = 4

  @Option(
    help: ArgumentHelp(
      "The collection for new images (default: the owner's rules, else 'default').",
      valueName: "name")) var collection: String?

  @Flag(help: "Return only when the owner has embedded all its images.") var wait = false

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
    let owner = try await connection.remote(.imageOwner, output)
    let progress = ProgressReporter(output: output)
    progress.start()
    let uploader = Uploader(
      target: ImageOwnerTarget(owner, collection: collection ?? ""),
      concurrency: parallel, labels: labels, progress: { progress.update($0) })
    let outcomes = await uploader.run(collector.items) { output.emit(UploadReport.line(of: $0)) }
    await progress.finish()
    let report = UploadReport(
      outcomes: outcomes, unreadable: collector.failures, skipped: collector.skipped,
      seconds: progress.current.elapsedSeconds)
    report.print(to: output)
    for outcome in outcomes where !labels.isEmpty {
      guard case .alreadyStored(let bytes) = outcome.result, let id = FileID(bytes) else {
        continue
      }
      _ = try await Labeller(owner).apply(LabelRow(target: .id(id), labels: labels))
    }
    if !labels.isEmpty, report.alreadyStored > 0 {
      output.remark("files that were already stored have the labels too")
    }
    if collection != nil, report.alreadyStored > 0 {
      output.remark(
        "images that were already stored stay where they are; see 'sfmedir admin collection move'")
    }
    if report.allStored, report.storedNothing {
      throw CommandFailure(
        .badInput,
        "nothing was stored: \(printable(paths.joined(separator: ", "))) has no image to store",
        advice: "supported are \(ImageFormat.list) files; --json says why each file was skipped")
    }
    if wait { try await EmbeddingWait(owner: owner, output: output).run() }
    return report.allStored ? .success : report.onlyFailure?.status ?? .someFailed
  }
}
