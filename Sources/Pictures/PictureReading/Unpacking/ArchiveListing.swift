import Base
import Messages
import RPC
import SiteMessages

/// Turns the entries that a reader reports into the files that an upload of the unpacked folder
/// would find. No path is ever given to a file system.
struct ArchiveListing {
  struct File {
    var path: String
    /// The place among the unpacked bytes.
    var range: Result<Range<Int>, RPCError>
    var isOnMedium = false
  }

  private let limits: Unpacker.Limits
  private var visible: [File] = []
  private var hidden: [String: File] = [:]
  /// The target of each link; nil if it is outside the archive.
  private var links: [String: String?] = [:]
  private var entries = 0
  private var pathBytes = 0

  private static let maximumPathBytes = 1024
  private static let maximumDepth = 64
  private static let maximumLinksInChain = 8

  init(limits: Unpacker.Limits) { self.limits = limits }

  mutating func add(_ event: UnpackEvent, range: Range<Int>) throws {
    entries += 1
    pathBytes += event.path.count + event.linkTarget.count
    guard entries <= limits.entries, pathBytes <= limits.pathBytes else {
      throw RPCError(.archiveTooLarge, "the archive has too many entries")
    }
    let given = Self.text(event.path)
    guard event.path.count <= Self.maximumPathBytes, given.pathParts.count <= Self.maximumDepth
    else { return visible.append(Self.failure(given.lastPathPart, "its path is too long")) }
    guard let path = Self.resolved(given), !path.isEmpty else {
      return visible.append(Self.failure(given, "its path leaves the archive's folder"))
    }
    let file: File
    switch event.step {
    case .intactFile: file = File(path: path, range: .success(range))
    case .damagedFile: file = Self.failure(path, "it is damaged, or its compression is unknown")
    case .encryptedFile: file = Self.failure(path, "it is encrypted")
    case .symbolicLink, .hardLink:
      let folder = event.step == .hardLink ? [] : Array(path.pathParts.dropLast())
      links.updateValue(Self.resolved(Self.text(event.linkTarget), in: folder), forKey: path)
      return
    default: throw ReaderSocket.Failure.malformed
    }
    if Self.isHidden(path) { hidden[path] = file } else { visible.append(file) }
  }

  func files() -> [File] {
    var files = visible + linkedFiles()
    let indexes = files.filter { $0.path.lastPathPart.uppercased() == "DICOMDIR" }
    let media = Set(indexes.compactMap { Self.folders(above: $0.path).last })
    guard !media.isEmpty else { return files }
    for index in files.indices {
      files[index].isOnMedium = Self.folders(above: files[index].path).contains {
        media.contains($0)
      }
    }
    return files
  }

  /// Returns the files that links add. A link adds one only if its target is hidden, as in a
  /// repository of git-annex.
  private func linkedFiles() -> [File] {
    guard !links.isEmpty else { return [] }
    var unseen = Set(links.values.compactMap { $0 })
    for file in visible { unseen.subtract(Self.folders(above: file.path) + [file.path]) }
    return links.keys.filter { !Self.isHidden($0) }.sorted().compactMap { path in
      let missing = Self.failure(path, "it is a link whose target is not in the archive")
      guard let target = target(of: path) else { return missing }
      guard unseen.contains(target) else { return nil }
      guard let file = hidden[target] else { return missing }
      unseen.remove(target)
      return File(path: path, range: file.range)
    }
  }

  private func target(of link: String) -> String? {
    var path = link
    for _ in 0...Self.maximumLinksInChain {
      guard let next = links[path] else { return path }
      guard let next else { return nil }
      path = next
    }
    return nil
  }

  private static func failure(_ path: String, _ reason: String) -> File {
    File(
      path: path.isEmpty ? "?" : path,
      range: .failure(RPCError(.unreadableArchive, "the entry cannot be unpacked: \(reason)")))
  }

  /// Bounds a path, and replaces the separator of Windows, control characters, and bytes that are
  /// not UTF-8. No name gets longer, because its length has a limit.
  private static func text(_ bytes: [UInt8]) -> String {
    let scalars = String(decoding: bytes.prefix(maximumPathBytes), as: UTF8.self).unicodeScalars
    let plain = scalars.map { scalar -> Unicode.Scalar in
      if scalar == "\u{FFFD}" || scalar.properties.generalCategory == .control { return "?" }
      return scalar == "\\" ? "/" : scalar
    }
    return String(String.UnicodeScalarView(plain))
  }

  /// The path without "." and ".."; nil if it leaves the archive.
  private static func resolved(_ path: String, in folder: [Substring] = []) -> String? {
    guard path.utf8.first != UInt8(ascii: "/") else { return nil }
    var parts = folder
    for part in path.pathParts where part != "." {
      if part != ".." {
        parts.append(part)
      } else if parts.popLast() == nil {
        return nil
      }
    }
    return parts.joined(separator: "/")
  }

  private static func isHidden(_ path: String) -> Bool {
    path.pathParts.contains { String($0).isHiddenName || $0 == "__MACOSX" }
  }

  /// Returns the folders above a file, from the archive's root, which is "", to its own folder.
  private static func folders(above path: String) -> [String] {
    let bytes = path.utf8
    return [""]
      + bytes.indices.filter { bytes[$0] == UInt8(ascii: "/") }.prefix(maximumDepth).map {
        String(decoding: bytes[..<$0], as: UTF8.self)
      }
  }
}
