import Base
import Cases
import Messages
import SiteClient
import SiteMessages
import Terminal

/// Asks a site's owner for what its export has besides the visible files.
extension SiteTables {
  /// - Parameter files: all visible files of the site.
  package init(at site: Site, of files: [FileEntry], lists: [CaseList]) async throws {
    var table = AttachmentTable(try await site.attachments())
    let holds = try await site.retention(.exportHolds(HoldExport())).holds
    var removed: [FileEntry] = []
    if !holds.isEmpty || !table.filesOfSets.isEmpty {
      removed = try await site.allFiles(removed: true)
    }
    var covered: [[UInt8]: [[UInt8]]] = [:]
    if !holds.isEmpty { covered = try await site.holdIDs(over: (files + removed).map(\.studyID)) }
    var seen: Set<[UInt8]> = []
    removed = removed.filter {
      (covered[$0.studyID] != nil || table.filesOfSets.contains($0.fileID))
        && seen.insert($0.fileID).inserted
    }
    table.add(files + removed)
    let objections = try await site.objections()
    self.init(files, removed: removed, objections: objections, lists: lists)
    attachments = table
    keptOut = try await site.keptOut()
    retention = RetentionTables(holds: holds, rules: try await site.retention(.listRules).rules)
    retention.add(files + removed) { covered[$0] ?? [] }
  }

  /// The relative paths of the removed files.
  package var removedPaths: Set<String> {
    Set(removed.compactMap(\.metadata).map(AttachmentTable.path(ofRemoved:)))
  }

  /// Downloads the removed files into the export's folder. Returns a failure for each missing one.
  package func writeRemovedFiles(to folder: String, from site: Site) async throws
    -> [CommandFailure]
  {
    var failures: [CommandFailure] = []
    for file in removed {
      do { try await Self.write(removed: file, to: folder, from: site) } catch {
        let action = "downloading the removed file \(file.fileID.shortID)"
        let failure = CommandFailure(error, during: action)
        if failure.status == .interrupted
          || failure.isUnanswered && failure.reason != .notEnoughShadows
        {
          throw failure
        }
        failures.append(failure)
      }
    }
    return failures
  }

  private static func write(removed file: FileEntry, to folder: String, from site: Site)
    async throws
  {
    guard let metadata = file.metadata else { throw CommandFailure(.someFailed, file.problem) }
    let path = "\(folder)/\(AttachmentTable.path(ofRemoved: metadata))"
    if (try? Runtime.disk.digest(of: path).digest) == metadata.fileDigest { return }
    try Runtime.disk.createDirectories(path.parentFolder, mode: 0o700)
    let id = try FileID(received: file.fileID)
    var last: OriginalSink?
    try await site.download(removed: file.fileID) {
      let sink = try OriginalSink(.file(path, replacing: true), metadata: metadata, fileID: id)
      last = sink
      return { try sink.append($0) }
    }
    try last?.finish()
  }
}
