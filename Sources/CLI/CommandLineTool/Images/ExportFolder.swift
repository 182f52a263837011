import Base
import Cases
import ClusterClient
import Terminal

/// What a folder holds before an export, and what the export's tables would not describe.
struct ExportFolder {
  let path: String

  /// The folders of series that an export has made, relative to this folder.
  private var seriesFolders: [String] {
    children(of: "").flatMap(children)
      .filter { $0.hasSuffix("no-study") || $0.suffix(8).allSatisfy(\.isHexDigit) }
      .flatMap(children)
      .filter { $0.suffix(12).allSatisfy(\.isHexDigit) && Runtime.disk.isDirectory(full($0)) }
  }

  /// The files in the folders of series and the removed files, relative to this folder.
  var exportedFiles: [String] {
    let removed = children(of: AttachmentTable.removedFolder).filter {
      $0.lastPathPart.prefix { $0 != "." }.count(where: \.isHexDigit) == 64
    }
    return seriesFolders.flatMap(children) + removed
  }

  /// Returns what must not stay beside an export with these files.
  ///
  /// - Parameters:
  ///   - planned: the relative paths of the export's files.
  ///   - isOfSite: whether the export writes the tables of a site.
  ///   - isPseudonymised: whether the folder must also be free of other pictures, and of empty
  ///     folders that are named after a patient.
  func leftovers(besides planned: Set<String>, isOfSite: Bool, isPseudonymised: Bool) -> [String] {
    var found = Set(exportedFiles)
    if isPseudonymised {
      found.formUnion(files(below: "").filter { !planned.contains($0) && isPicture($0) })
      let used = Set(planned.map(\.parentFolder) + found.map(\.parentFolder))
      found.formUnion(seriesFolders.filter { !used.contains($0) })
    }
    let stale = isOfSite ? [] : ExportTables.ofSite.filter { ExportTables.isOwn($0, in: path) }
    return found.subtracting(planned).sorted() + stale
  }

  /// Removes the parts of files that an interrupted export has left.
  func removeTemporaryFiles() throws {
    let removed = [AttachmentTable.removedFolder].filter { Runtime.disk.isDirectory(full($0)) }
    for folder in seriesFolders + removed { try AtomicFile.removeTemporaryFiles(in: full(folder)) }
  }

  private func full(_ relative: String) -> String { "\(path)/\(relative)" }

  private func children(of folder: String) -> [String] {
    let names = (try? Runtime.disk.names(in: full(folder))) ?? []
    return names.filter { !$0.isHiddenName }.map { folder.isEmpty ? $0 : "\(folder)/\($0)" }
  }

  private func files(below folder: String) -> [String] {
    children(of: folder).flatMap { child -> [String] in
      let status = try? Runtime.disk.status(of: full(child), followingLinks: false)
      return status?.kind == .directory ? files(below: child) : [child]
    }
  }

  /// Whether the file is a picture, or an archive that may have some.
  private func isPicture(_ file: String) -> Bool {
    let verdict = try? UploadItem(path: full(file), sizeBytes: 0).verdict()
    return verdict == .store || verdict == .unpack
  }
}
