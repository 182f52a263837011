import Base
import ClusterClient
import Terminal

/// Clears the folder of a site of the files that only an earlier run has written.
///
/// Erased files are deleted. Others move to a folder beside it, because the earlier run may have
/// read slaves that this one lacks.
struct LeftoverFiles {
  /// Hashes of the paths that this run has written. They take a tenth of the memory of paths.
  private var written: Set<Int> = []

  /// The number of folders between a site and its files: patient, study and series.
  private static let depth = 3

  /// Returns the folder for the files that the manifest of a site's folder lacks.
  static func folder(beside site: String) -> String { site + ".unlisted" }

  mutating func noteWritten(_ path: String) { written.insert(path.hashValue) }

  /// Also removes the folders that are empty then, because their names have the Patient ID.
  ///
  /// - Parameter isErased: whether the file with this SHA-256 is erased.
  func sweep(_ site: String, _ findings: Findings, isErased: ([UInt8]) throws -> Bool) throws {
    let disk = Runtime.disk
    let aside = Self.folder(beside: site)
    var deleted = 0
    var moved = 0
    func visit(_ root: String, _ relative: String = "", depth: Int = 0) throws {
      let folder = root + relative
      let hasFiles = depth == Self.depth || relative == "/" + AttachmentTable.removedFolder
      if hasFiles { try AtomicFile.removeTemporaryFiles(in: folder) }
      for name in try disk.names(in: folder) {
        let path = "\(folder)/\(name)"
        if written.contains(path.hashValue) { continue }
        if try disk.status(of: path, followingLinks: false)?.kind == .directory {
          if depth < Self.depth { try visit(root, "\(relative)/\(name)", depth: depth + 1) }
        } else if hasFiles, let digest = try? disk.digest(of: path).digest {
          if try isErased(digest) {
            try disk.removeDurably(path)
            deleted += 1
          } else if root == site {
            try Self.move(path, with: digest, into: aside + relative)
            moved += 1
          }
        }
      }
      if folder != site, try disk.names(in: folder).isEmpty { try disk.removeDirectory(folder) }
    }
    try visit(site)
    if disk.isDirectory(aside) { try visit(aside) }
    if deleted > 0 {
      findings.remark("\(site): deleted \(Units.count(deleted, "erased file")) of an earlier run")
    }
    if moved > 0 {
      findings.remark(
        "\(site): moved \(Units.count(moved, "file")) that the manifest lacks to \(aside)")
    }
  }

  /// Moves a file into a folder. It replaces only a file with the same content.
  private static func move(_ path: String, with digest: [UInt8], into folder: String) throws {
    let disk = Runtime.disk
    try disk.createDirectories(folder, mode: 0o700)
    var target = "\(folder)/\(path.lastPathPart)"
    if disk.exists(target), try disk.digest(of: target).digest != digest {
      target = "\(folder)/\(digest.hex)"
    }
    try disk.rename(path, to: target)
  }
}
