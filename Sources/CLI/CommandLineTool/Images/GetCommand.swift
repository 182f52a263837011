import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct GetCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Download originals, byte for byte.",
    discussion: """
      One file, or a series that has only one, is written to the path after -o. All else goes into \
      a folder, where the files are named after their ids. A path that ends with / is always a \
      folder. Without -o the folder is named after the first id. After an interruption, run the \
      command again.

      A file appears under its name only when it is complete and its SHA-256 has been verified. \
      DICOM files of other sites are pseudonymised.

      EXAMPLE
        sfmedir get ff3a5c81d2e1 -o scan.dcm
        sfmedir get e07b19c4aa52 -o series/
        sfmedir get --patient 4711 -o patient/

      JSON: a line {"type":"file"} for each file with file_id, site, path, file_name, format, \
      width, height, frames, file_bytes, file_sha256, modality, plane, patient, labels. For a \
      folder also series_id, study_id, patient_id, status (downloaded, failed), error, advice, \
      code, reason; then one {"type":"summary"} with downloaded, failed, series, studies, \
      patients.

      While the masters do not answer, a line {"type":"outage"} has as_of_milliseconds.

      Exit codes: 0; 1 some files are missing; 66 an id is unknown; 69 too few slaves; 74 the file \
      could not be written or exists.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions
  @OptionGroup var targets: Targets

  @Option(
    name: [.customShort("o"), .customLong("out"), .customLong("output")],
    help: ArgumentHelp("The file or folder to write, or - for standard output.", valueName: "path"))
  var out: String?

  var path: String { out ?? ExportManifest.safe(targets.texts.first ?? "", or: "files") + "/" }

  @Flag(help: "Replace existing files.") var force = false

  func validate() throws {
    try targets.requireOne()
    if path == "-", outputOptions.json {
      throw ValidationError("-o - and --json cannot both use standard output")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let isFolder = path != "-" && (path.hasSuffix("/") || Runtime.disk.isDirectory(path))
    if path != "-", !isFolder {
      if !force, Runtime.disk.exists(path) { throw CommandFailure.taken(path, hasForce: true) }
      try OutputPaths.check([path])
    }
    let user = try await connection.site(.imageUser, output)
    let named = try await targets.resolved(
      by: IDCompletion(user, at: .imageUser, maximumAgeMilliseconds: age.milliseconds))
    var only: Subject?
    if !isFolder, named.count == 1, case .id(let id) = named[0].target.name { only = Subject(id) }
    if case .file(let id) = only { return try await write(id, from: user, output) }
    let files = try await files(of: named, at: user, output)
    if files.count == 1, only?.level == .series || path == "-" {
      return try await write(FileID(received: files[0].fileID), from: user, output)
    }
    guard path != "-" else {
      throw CommandFailure(
        .usage, "standard output takes one file, not \(files.count)",
        advice: "name a folder, or a file from 'sfmedir ls --files'")
    }
    return try await write(files, from: user, output)
  }

  private static func warn(asOf time: Timestamp, _ output: Output) {
    output.remark(Outage.warning(asOf: time))
    output.emit(["type": "outage", "as_of_milliseconds": JSONValue(time.milliseconds)])
  }

  private func files(of targets: [Targets.Named], at user: Site, _ output: Output) async throws
    -> [FileEntry]
  {
    var files: [FileEntry] = []
    let listed = targets.loading { [age = age.milliseconds] named in
      var request = ListSeriesRequest(withFiles: true, maximumAgeMilliseconds: age)
      switch named.target.name {
      case .id(let id): request.ids = [id]
      case .patient(let id): request.filter = SeriesFilter(patients: [id.withoutOuterBlanks])
      default: request.filter = SeriesFilter(names: [named.text.withoutOuterBlanks])
      }
      var own: [FileEntry] = []
      let end = try await during("listing the series") {
        try await user.forEach(in: request) { if case .file(let file) = $0 { own.append(file) } }
      }
      return (own, end)
    }
    for try await (named, (own, end)) in listed {
      if let time = Timestamp(nonzero: end.asOfMilliseconds) {
        if end.omittedFiles > 0 || own.isEmpty { throw end.outage }
        Self.warn(asOf: time, output)
      }
      guard !own.isEmpty else { throw CommandFailure.unknown(named.text) }
      files += own
    }
    var seen: Set<[UInt8]> = []
    return files.filter { seen.insert($0.fileID).inserted }
  }

  private func write(_ id: FileID, from user: Site, _ output: Output) async throws -> ExitStatus {
    do {
      let request = GetFileRequest(fileID: id.bytes, maximumAgeMilliseconds: age.milliseconds)
      let header = try await user.download(
        request, to: path == "-" ? .standardOutput : .file(path, replacing: force))
      if let time = Timestamp(nonzero: header.asOfMilliseconds) {
        Self.warn(asOf: time, output)
      }
      output.emit(
        Self.line(
          of: FileEntry(fileID: id.bytes, site: header.site, metadata: header.metadata), at: path)
      )
      Self.remark(onDamageOf: header.metadata, named: id.shortID, output)
      if path != "-" {
        output.print("\(printable(path)): \(Units.bytes(header.fileBytes)), SHA-256 verified")
      }
      return .success
    } catch let error as RPCError {
      throw CommandFailure(error, during: "downloading \(targets.texts[0])")
    }
  }

  private func write(_ files: [FileEntry], from user: Site, _ output: Output) async throws
    -> ExitStatus
  {
    try OutputPaths.makeImageFolder(path)
    let folder = path.hasSuffix("/") ? path : path + "/"
    let planned = files.map { (id: FileID($0.fileID), path: folder + Self.name(of: $0)) }
    let progress = ProgressLine(output)
    defer { progress.end() }
    var failures: [CommandFailure] = []
    var written: [[UInt8]] = []
    try await user.download(planned, replacing: force, maximumAgeMilliseconds: age.milliseconds) {
      index, result in
      var failure: CommandFailure?
      if case .failure(let error) = result { failure = error }
      progress.show("\(index + 1) of \(files.count) files")
      var line = Self.line(of: files[index], at: planned[index].path)
      CaseLine.add(ids: files[index].subjectIDs, to: &line)
      line["status"] = failure == nil ? "downloaded" : "failed"
      failure?.add(to: &line)
      if let failure { failures.append(failure) } else { written += files[index].subjectIDs }
      output.emit(line)
    }
    progress.end()
    let arrived = Set(written)
    for file in files where arrived.contains(file.fileID) {
      Self.remark(onDamageOf: file.metadata, named: file.fileID.shortID, output)
    }
    output.fail(items: failures)
    let counts = SubjectCounts(of: written)
    var summary: JSONObject = [
      "type": "summary", "downloaded": JSONValue(counts.files), "failed": JSONValue(failures.count),
    ]
    counts.add(to: &summary)
    output.emit(summary)
    if counts.files > 0 { output.print("\(printable(folder)): \(counts.text), SHA-256 verified") }
    return failures.isEmpty ? .success : .someFailed
  }

  private static func remark(onDamageOf file: FileMetadata?, named name: String, _ output: Output) {
    guard let damage = file?.damage, !damage.isEmpty else { return }
    output.remark("the archive got \(name) damaged: \(printable(damage))")
  }

  private static func name(of file: FileEntry) -> String {
    let isCompressed = file.metadata?.fileName.lowercased().hasSuffix(".gz") == true
    let endings = [
      "png": "png", "jpeg": "jpeg", "tiff": "tiff", "nifti": isCompressed ? "nii.gz" : "nii",
    ]
    return "\(file.fileID.hex).\(endings[file.metadata?.format ?? ""] ?? "dcm")"
  }

  private static func line(of file: FileEntry, at path: String) -> JSONObject {
    var line: JSONObject = [
      "type": "file", "file_id": .string(file.fileID.hex), "site": .string(file.site),
      "path": .string(path),
    ]
    CaseLine.add(file.metadata ?? FileMetadata(), to: &line)
    return line
  }
}
