import ArgumentParser
import Base
import ClusterClient
import ImagePipeline
import Messages
import RPC
import Terminal

struct ExportCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "export",
    abstract: "Download the series of a list, or those that match.",
    discussion: """
      Writes the originals as PATIENT/STUDY/SERIES/FILE, and manifest.csv with a row for each. \
      Withheld patients are left out. After an interruption, run it again: files with the same \
      content stay.

      EXAMPLE
        sfmedir export cohort/ --modality CT --text nodule
        sfmedir export teaching/ --list teaching

      JSON: a line {"type":"image"} for each file with image_id, path, and for a missing one \
      error, advice, code, reason; then one {"type":"summary"} with exported, failed, withheld.

      Exit codes: 0; 1 some files are missing; 66 nothing matches.
      """)

  @Argument(help: "The folder to write.") var folder: String
  @Option(help: ArgumentHelp("The cases of the list with this name or id.", valueName: "name"))
  var list: String?
  @Flag(help: "All series that your site can open.") var all = false

  @OptionGroup(title: FilterOptions.title) var filters: FilterOptions
  @OptionGroup var connection: ConnectionOptions

  func validate() throws {
    guard [all, list != nil, !filters.isEmpty].count(where: { $0 }) == 1 else {
      throw ValidationError("give either filters, --list or --all")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let user = try await connection.remote(.imageUser, output)
    var (request, entries) = (
      ListSeriesRequest(filter: try filters.filter(), withFiles: true), [CaseListEntry]()
    )
    if let list {
      entries = try await CaseLists(at: user, for: list).only().entries
      request.fileIDs = entries.map(\.fileID)
    }
    let listed = list != nil && entries.isEmpty ? [] : try await files(request, at: user)
    let files = listed.filter { !$1.withheld }
    let withheld = Set(listed.filter { $1.withheld }.map(\.1.fileID)).count
    if withheld > 0 {
      output.remark("left out: \(Units.count(withheld, "file")) of withheld patients")
    }
    guard !files.isEmpty else {
      throw CommandFailure(
        .notFound, "there is no such case, or its patient is withheld",
        advice: "'sfmedir ls' marks withheld series", code: "NOT_FOUND")
    }
    try OutputPaths.makeImageFolder(folder)
    var (manifest, exported, failures) = (ExportManifest(entries: entries), 0, [CommandFailure]())
    var seen: Set<[UInt8]> = []
    let planned = files.filter { seen.insert($1.fileID).inserted }.map {
      (row: $0, file: $1, name: manifest.path(of: $1, in: $0))
    }
    for parent in Set(planned.map { "\(folder)/\($0.name)".parentFolder }) {
      try Runtime.disk.createDirectories(parent, mode: 0o700)
    }
    var downloads = Downloads(planned.map { ($0.file.fileID, "\(folder)/\($0.name)") }, from: user)
    for (row, file, name) in planned {
      var line: JSONObject = [
        "type": "image", "image_id": .string(file.fileID.hex), "path": .string(name),
      ]
      do {
        try await downloads.fetch(file.fileID, to: "\(folder)/\(name)")
        manifest.add(file, in: row, path: name, problem: "")
        exported += 1
      } catch {
        let failure = CommandFailure(error, during: "downloading \(file.fileID.shortID)")
        if failure.status == .interrupted
          || failure.isUnanswered && failure.reason != .notEnoughShadows
        {
          throw failure
        }
        manifest.add(file, in: row, path: name, problem: failure.message)
        failures.append(failure)
        failure.add(to: &line)
      }
      output.emit(line)
      try Task.checkCancellation()
    }
    try Runtime.disk.write(manifest.bytes, to: "\(folder)/\(ExportManifest.fileName)")
    output.fail(items: failures)
    output.emit([
      "type": "summary", "exported": JSONValue(exported), "failed": JSONValue(failures.count),
      "withheld": JSONValue(withheld),
    ])
    output.print(
      "\(printable(folder)): \(Units.count(exported, "file")) and \(ExportManifest.fileName)")
    return failures.isEmpty ? .success : .someFailed
  }

  private func files(_ request: ListSeriesRequest, at user: Remote) async throws -> [(
    CaseSummary, FileEntry
  )] {
    try await user.stream(
      ImageUserMethods.listSeries, request, during: "listing the series",
      timeout: user.timeouts.transfer(sizeBytes: .max)
    ) { call in
      var (row, files) = (CaseSummary(SeriesEntry()), [(CaseSummary, FileEntry)]())
      while let reply = try await call.receiveMessage() {
        for item in reply.items.compactMap(\.item) {
          switch item {
          case .series(let series): row = CaseSummary(series)
          case .file(let file): files.append((row, file))
          }
        }
      }
      return files
    }
  }
}
