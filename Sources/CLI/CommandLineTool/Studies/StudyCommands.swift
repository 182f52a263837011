import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct StudyCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "study",
    abstract: "Download, send and remove studies; withhold patients.",
    subcommands: [
      StudyGetCommand.self, StudySendCommand.self, StudyRemoveCommand.self,
      StudyWithholdCommand.self, StudyReleaseCommand.self,
    ])
}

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

  func ids(_ owner: Remote, each visit: (FileEntry) -> Void = { _ in }) async throws
    -> [IDPrefix]
  {
    var ids: [IDPrefix] = []
    try await owner.listFiles(ListEntriesRequest(studyUid: study ?? "", patient: patient ?? "")) {
      page in
      page.forEach(visit)
      ids += page.compactMap { IDPrefix($0.fileID.hex) }
    }
    guard !ids.isEmpty else {
      throw CommandFailure(
        .notFound, "this owner has no such \(study == nil ? "patient" : "study")",
        advice: "'sfmedir ls --uids' shows the studies", code: "NOT_FOUND")
    }
    return ids
  }
}

struct StudyGetCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Download the originals of a study or of a patient.",
    discussion: """
      Files are named after their image ids. Requires the roles uploader and reader.

      EXAMPLE
        sfmedir admin study get 1.2.826.0.1.17 --out study/

      JSON: a line {"type":"image"} for each image with image_id, status (downloaded, not_found, \
      failed, not_tried), error, advice, code, reason; then one {"type":"summary"} with \
      downloaded, failed, not_tried.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var selection: StudySelection
  @Option(help: ArgumentHelp("The folder for the files.", valueName: "dir")) var out: String

  func validate() throws { try selection.check(isRequired: true) }

  func execute(_ output: Output) async throws -> ExitStatus {
    let owner = try await connection.remote(.imageOwner, output)
    var files: [(id: [UInt8], path: String)] = []
    let ids = try await selection.ids(owner) { image in
      let ending: String = ["png", "jpeg"].first { $0 == image.tags?.format } ?? "dcm"
      files.append((image.fileID, "\(out)/\(image.fileID.hex).\(ending)"))
    }
    try Runtime.disk.createDirectories(out, mode: 0o700)
    let paths = Dictionary(files.map { ($0.id, $0.path) }) { $1 }
    var downloads = Downloads(files, from: try owner.cluster.remote(.imageUser))
    return try await ImageBatch.download.run(ids, IDCompletion(owner), output) { id in
      try await downloads.fetch(id, to: paths[id] ?? "")
      return 1
    }
  }
}

struct StudyRemoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "rm",
    abstract: "Remove a study, or all images of a patient.",
    discussion: """
      'sfmedir ls --removed' lists the removed images, and 'sfmedir rm --undo' restores them.

      EXAMPLE
        sfmedir admin study rm --patient 4711

      JSON: the lines of 'sfmedir rm'.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var selection: StudySelection

  func validate() throws { try selection.check(isRequired: true) }

  func execute(_ output: Output) async throws -> ExitStatus {
    let owner = try await connection.remote(.imageOwner, output)
    return try await ImageBatch.remove.run(selection.ids(owner), IDCompletion(owner), output) {
      _ = try await owner.call(ImageOwnerMethods.removeImage, RemoveImageRequest(fileID: $0))
      return 1
    }
  }
}

struct PatientOption: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "The DICOM patient id, or the value of the label 'patient'.", valueName: "id"))
  var patient: String

  func set(withheld: Bool, _ connection: ConnectionOptions, _ output: Output) async throws
    -> ExitStatus
  {
    let reply = try await connection.remote(.imageOwner, output).call(
      ImageOwnerMethods.withholdPatient, WithholdRequest(patient: patient, withheld: withheld),
      during: withheld ? "withholding the patient" : "releasing the patient", seconds: 600)
    output.emit(["type": "patient", "withheld": .bool(withheld), "images": JSONValue(reply.images)])
    let count = Units.count(reply.images, "image")
    output.print(
      withheld
        ? "\(count) withheld, and later ones of this patient"
        : "\(count) released; they stay in their collection")
    if reply.images == 0 {
      let undo = withheld ? ". If it is wrong, undo this with 'sfmedir study release'" : ""
      output.remark("this owner has no image of that patient; check the id\(undo)")
    }
    return reply.images == 0 ? .notFound : .success
  }
}

struct StudyWithholdCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "withhold",
    abstract: "End sharing and training for a patient.",
    discussion: """
      Moves the patient's images to the collection 'default' and keeps them there, later uploads \
      too. Your own site still finds them. If your site has several owners, run it for each.

      EXAMPLE
        sfmedir admin study withhold --patient 4711

      JSON: one line {"type":"patient"} with withheld, images.
      """)

  @OptionGroup var connection: ConnectionOptions

  @OptionGroup var patient: PatientOption

  func execute(_ output: Output) async throws -> ExitStatus {
    try await patient.set(withheld: true, connection, output)
  }
}

struct StudyReleaseCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "release",
    abstract: "Allow a withheld patient's images to be shared again.",
    discussion: """
      EXAMPLE
        sfmedir admin study release --patient 4711

      JSON: one line {"type":"patient"} with withheld, images.
      """)

  @OptionGroup var connection: ConnectionOptions

  @OptionGroup var patient: PatientOption

  func execute(_ output: Output) async throws -> ExitStatus {
    try await patient.set(withheld: false, connection, output)
  }
}
