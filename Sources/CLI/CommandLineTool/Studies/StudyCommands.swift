import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// A study, or all images of a patient.
struct StudySelection: ParsableArguments, Sendable {
  @Argument(help: "The Study Instance UID.") var study: String?
  @Option(
    help: ArgumentHelp(
      "The DICOM patient id, or the value of the label 'patient'.", valueName: "id"))
  var patient: String?

  /// An empty value, such as an unset variable in a script, must not select everything.
  func check(isRequired: Bool) throws {
    let given = [study, patient].compactMap { $0 }
    guard given.count <= 1, !given.contains(""), !(isRequired && given.isEmpty) else {
      throw ValidationError("give either a study's UID or --patient")
    }
  }

  func pages(_ owner: Channel, _ timeouts: CallTimeouts, _ take: ([OwnImage]) -> Void) async throws
  {
    try await ImageLister(owner, timeouts: timeouts).pages(
      ListOwnImagesRequest(studyUid: study ?? "", patient: patient ?? ""), take)
  }

  func ids(_ owner: Channel, _ timeouts: CallTimeouts, each visit: (OwnImage) -> Void = { _ in })
    async throws -> [ImageIDArgument]
  {
    var ids: [ImageIDArgument] = []
    try await pages(owner, timeouts) { page in
      page.forEach(visit)
      ids += page.compactMap { ImageIDArgument(argument: $0.imageID.hex) }
    }
    guard !ids.isEmpty else {
      throw CommandFailure(
        .notFound, "this owner has no such \(study == nil ? "patient" : "study")",
        advice: "'sfmedir ls --uids' shows the studies", code: "NOT_FOUND")
    }
    return ids
  }
}

struct StudyGetCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Download the originals of a study or of a patient.",
    discussion: """
      Files are named after their image ids. Requires the roles uploader and reader.

      EXAMPLE
        sfmedir study get 1.2.826.0.1.17 --out study/

      JSON: a line {"type":"image"} for each image with image_id, status (downloaded, not_found, \
      failed, not_tried), error, advice, code, reason; then one {"type":"summary"} with \
      downloaded, failed, not_tried.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var selection: StudySelection
  @Option(help: ArgumentHelp("The folder for the files.", valueName: "dir")) var out: String

  func validate() throws { try selection.check(isRequired: true) }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    var endings: [[UInt8]: String] = [:]
    let ids = try await selection.ids(cluster.imageOwner(), connection.timeouts) { image in
      endings[image.imageID] = ["png", "jpeg"].first { $0 == image.tags?.format }
    }
    try Files.createDirectories(out, mode: 0o700)
    return try await ImageBatch.download.run(ids, output) { id in
      _ = try await cluster.download(
        GetImageRequest(imageID: id),
        to: .file("\(out)/\(id.hex).\(endings[id] ?? "dcm")", replacing: false),
        timeouts: connection.timeouts)
    }
  }
}

struct StudyRemoveCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "rm",
    abstract: "Remove a study, or all images of a patient.",
    discussion: """
      'sfmedir ls --removed' lists the removed images, and 'sfmedir rm --undo' restores them.

      EXAMPLE
        sfmedir study rm --patient 4711

      JSON: the lines of 'sfmedir rm'.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var selection: StudySelection

  func validate() throws { try selection.check(isRequired: true) }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    defer { cluster.close() }
    let owner = try cluster.imageOwner()
    return try await ImageBatch.remove.run(selection.ids(owner, connection.timeouts), output) {
      _ = try await connection.callOwner(
        owner, ImageOwnerMethods.removeImage, RemoveImageRequest(imageID: $0))
    }
  }
}
