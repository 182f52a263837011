import Base
import Terminal

/// Deletes the erased files that an earlier restore has written into the folder of a site.
///
/// Other files stay, because the earlier run may have read slaves that this one lacks.
struct LeftoverFiles {
  /// The number of files that this run has in the folder of each series.
  private var written: [String: Int] = [:]

  /// The number of folders between a site and its files: patient, study and series.
  private static let depth = 3

  mutating func noteWritten(_ path: String) { written[path.parentFolder, default: 0] += 1 }

  /// Deletes the erased files, and the folders that are empty then, because their names have the
  /// Patient ID.
  ///
  /// - Parameter isErased: whether the file with this SHA-256 is erased.
  func sweep(_ site: String, _ findings: Findings, isErased: ([UInt8]) throws -> Bool) throws {
    let disk = Runtime.disk
    var deleted = 0
    var unlisted = 0
    func visit(_ folder: String, depth: Int) throws {
      if depth == Self.depth { try AtomicFile.removeTemporaryFiles(in: folder) }
      let paths = try disk.names(in: folder).map { "\(folder)/\($0)" }
      if paths.count == written[folder] { return }
      for path in paths {
        let isFolder = try disk.status(of: path, followingLinks: false)?.kind == .directory
        if isFolder, depth < Self.depth {
          try visit(path, depth: depth + 1)
        } else if !isFolder, depth == Self.depth, let found = try? disk.digest(of: path),
          try isErased(found.digest)
        {
          try disk.removeDurably(path)
          deleted += 1
        }
      }
      let left = try disk.names(in: folder).count
      if depth == Self.depth { unlisted += max(0, left - written[folder, default: 0]) }
      if left == 0, depth > 0 { try disk.removeDirectory(folder) }
    }
    try visit(site, depth: 0)
    if deleted > 0 {
      findings.remark("\(site): deleted \(Units.count(deleted, "erased file")) of an earlier run")
    }
    if unlisted > 0 {
      findings.remark("\(site): kept \(Units.count(unlisted, "file")) that the manifest lacks")
    }
  }
}
