import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

/// Writes an export into a folder, and prints a line of JSON for each file.
struct FolderSink: ExportSink {
  /// The further tables of a whole site.
  let tables: SiteTables?
  private(set) var failures: [CommandFailure] = []
  /// The relative paths of all files, including those that have failed.
  private(set) var paths: Set<String> = []
  /// The ids of the written files, and of their series, studies and patients.
  private(set) var written: Set<[UInt8]> = []
  /// The written files whose records have a problem.
  private(set) var flawed: [FileEntry] = []
  private(set) var withheldFiles = 0
  private(set) var paintedFiles = 0
  private let folder: String
  private let total: UInt64
  private let output: Output
  private let progress: ProgressLine

  init(_ folder: String, files: UInt64, tables: SiteTables?, _ output: Output) {
    self.folder = folder
    self.tables = tables
    self.output = output
    total = files
    progress = ProgressLine(output)
  }

  mutating func write(_ files: [ExportedFile], from site: Site) async throws -> [ExportOutcome] {
    let planned = files.map { (id: FileID($0.entry.fileID), path: "\(folder)/\($0.path)") }
    for parent in Set(planned.map(\.path.parentFolder)) {
      try Runtime.disk.createDirectories(parent, mode: 0o700)
    }
    var outcomes: [ExportOutcome] = []
    do {
      try await site.download(planned) { index, result in
        switch result {
        case .success(let header):
          note(files[index], nil, isPainted: header.isPainted)
          outcomes.append(.written(header))
        case .failure(let failure):
          note(files[index], failure)
          outcomes.append(.missing(problem: failure.message))
        }
      }
    } catch {
      progress.end()
      throw error
    }
    return outcomes
  }

  func finish(manifest: [UInt8], omissions: [UInt8]?) throws {
    progress.end()
    try tables?.write(to: folder)
    let table = "\(folder)/\(OmissionTable.fileName)"
    // The table of an earlier export must not stay.
    if let bytes = omissions ?? (Runtime.disk.exists(table) ? OmissionTable().bytes : nil) {
      try Runtime.disk.write(bytes, to: table)
    }
    try Runtime.disk.write(manifest, to: "\(folder)/\(ExportManifest.fileName)")
  }

  func remark(_ text: String) { output.remark(text) }

  private mutating func note(
    _ file: ExportedFile, _ failure: CommandFailure?, isPainted: Bool = false
  ) {
    let entry = file.entry
    var line: JSONObject = ["type": "file", "path": .string(file.path)]
    CaseLine.add(ids: entry.subjectIDs, to: &line)
    if !entry.problem.isEmpty { line["error"] = .string(entry.problem) }
    if isPainted {
      line["painted"] = true
      paintedFiles += 1
    }
    failure?.add(to: &line)
    output.emit(line)
    paths.insert(file.path)
    progress.show("\(paths.count) of \(total) files")
    if entry.withheld { withheldFiles += 1 }
    if let failure { return failures.append(failure) }
    written.formUnion(entry.subjectIDs)
    if !entry.problem.isEmpty { flawed.append(entry) }
  }
}
