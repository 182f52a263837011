import Base
import Enrollment
import Foundation
import ImageCipher
import ImagePipeline
import Keys
import Messages

/// The folder in which a user's daemon saves its index if that is not in PostgreSQL. It has a copy
/// of the index (the checkpoint) and the later changes (docs/design/site.md#the-index). Calls
/// block on the disk.
///
/// A sealed file, the manifest, lists the files of the checkpoint, and only it has their encryption
/// keys. So a new manifest makes all files that it omits unreadable.
package final class IndexFolder: Sendable {
  /// Describes a checkpoint.
  struct Manifest: Codable {
    struct Segment: Codable {
      let headerBytes: Int
      let removedRuns: [Int]
      /// Whether the segment's pictures return to memory when the checkpoint is loaded.
      let isRecent: Bool
    }

    struct Texts: Codable {
      let pages: Int
      let hasDeletedTerms: Bool
    }

    /// The names of the files: the catalogue, the segments, and the text index if there is one.
    var files: [String] = []
    var cataloguePages = 0
    var segments: [Segment] = []
    var seed: [UInt8] = []
    var progress = IndexProgress()
    /// The position in the masters' changes, as an encoded `ObjectChanges` without changes.
    var mark: [UInt8] = []
    /// The saved text index, or nil if it must be built from the catalogue.
    var texts: Texts?
  }

  private struct State {
    /// The number of ``SealedFile`` values with each name.
    var held: [String: Int] = [:]
    /// The files of the manifest.
    var saved: [String] = []
    var mayHaveUnused = true
  }

  let path: String
  private let keyName: KeyName
  private let state = Locked(State())

  private static let manifestName = "manifest"
  /// The purpose for which the manifest's key is derived. Its number changes if former files can
  /// no longer be read.
  private static let keyUse = "SFMedIR/index/1"
  /// The space that the index leaves free, because the audit journal may share the disk.
  private static let reservedBytes = 64 << 20

  /// Describes the folder of a saved index, without touching the disk.
  ///
  /// - Parameters:
  ///   - path: the folder, which need not exist yet.
  ///   - site: the daemon's site. The key of its default collection seals the file that has the
  ///     encryption keys of the saved index.
  package init(path: String, site: String) {
    self.path = path
    keyName = .image(CollectionName(site: site))
  }

  private var manifestPath: String { "\(path)/\(Self.manifestName)" }

  /// The path of the file with the masters' changes since the last saved copy of the index (the
  /// checkpoint). Without a checkpoint, the file has all changes since the masters began to list
  /// all objects for the index.
  package var changesPath: String {
    "\(path)/\(state.withLock { $0.saved.first } ?? "all").changes"
  }

  /// Whether the files from which a restarted daemon begins to load its index still exist: the file
  /// of the masters' changes and, if a copy of the index is saved, that copy's list of files (the
  /// manifest) and its catalogue.
  package var isIntact: Bool {
    let checkpoint =
      state.withLock { $0.saved.first }.map { [manifestPath, "\(path)/\($0)"] } ?? []
    return (checkpoint + [changesPath]).allSatisfy(Runtime.disk.exists)
  }

  /// Creates the folder of the index if it is missing. Throws `ENOSPC` unless its disk has room for
  /// `count` bytes and a reserve of 64 MiB.
  package func prepare(forBytes count: Int) throws {
    _ = try Runtime.disk.createDirectory(path)
    guard try Runtime.disk.freeSpaceBytes(path) >= count + Self.reservedBytes else {
      throw DiskError(.create, path, code: ENOSPC)
    }
  }

  func hold(_ name: String) { state.withLock { $0.held[name, default: 0] += 1 } }

  func release(_ name: String) {
    state.withLock {
      $0.held[name] = $0.held[name].flatMap { $0 > 1 ? $0 - 1 : nil }
      $0.mayHaveUnused = true
    }
  }

  /// Deletes the files in the index's folder that neither the saved copy of the index (the
  /// checkpoint) nor an index in memory needs.
  package func sweep() throws {
    guard state.withLock({ exchange(&$0.mayHaveUnused, with: false) }), Runtime.disk.exists(path)
    else { return }
    let names = try Runtime.disk.listDirectory(path)
    let kept = state.withLock {
      Set($0.held.keys).union($0.saved + ($0.saved.isEmpty ? [] : [Self.manifestName]))
    }
    let unused = names.filter { !kept.contains($0) && $0 != "lost+found" }.map { "\(path)/\($0)" }
      .filter { $0 != changesPath }
    for file in unused { try Runtime.disk.removeTree(file) }
    if !unused.isEmpty { try Runtime.disk.synchronizeDirectory(path) }
  }

  /// Durably deletes the saved checkpoint of the index, and the file of changes that follows it.
  package func dropCheckpoint() throws {
    adopt([])
    try sweep()
  }

  /// Durably deletes the manifest while a file is changed in place, so that no start loads a
  /// half-written checkpoint.
  func withdrawManifest() throws { try Runtime.disk.removeDurably(manifestPath) }

  private func adopt(_ files: [String]) {
    state.withLock {
      $0.saved = files
      $0.mayHaveUnused = true
    }
  }

  /// Seals and writes the manifest. Its plain text has the length of the JSON in four bytes, the
  /// JSON, and the keys of the files.
  func write(_ manifest: Manifest, with files: [SealedFile], schema: String, keys: KeyRing) throws {
    guard let (version, key) = keys.current(keyName) else {
      throw PipelineError.keyMissing(keyName, version: 0)
    }
    var manifest = manifest
    manifest.files = files.map(\.name)
    let json = try JSONEncoder().encode(manifest)
    var text: [UInt8] = []
    defer { zero(&text) }
    text.reserveCapacity(4 + json.count + files.count * AES256GCM.keyBytes)
    text.append(bigEndian: UInt32(json.count))
    text += json
    for file in files { file.key.withBytes { text += $0 } }
    let sealed = SealedRecord.seal(
      text, key: key.derived(for: Self.keyUse), keyVersion: version,
      authenticating: Array(schema.utf8), entropy: Runtime.entropy)
    try Runtime.disk.write(sealed, to: manifestPath)
    adopt(manifest.files)
  }

  /// Reads the manifest, or returns nil if there is no checkpoint. Throws if it is damaged, or has
  /// another key or schema.
  func read(schema: String, keys: KeyRing) throws -> (Manifest, [SealedFile])? {
    guard Runtime.disk.exists(manifestPath) else { return nil }
    let sealed = try Runtime.disk.read(manifestPath, maximumBytes: 256 << 20)
    guard let key = keys.key(keyName, version: UInt32(bigEndian: sealed, at: 1) ?? 0),
      var text = SealedRecord.open(
        sealed, key: key.derived(for: Self.keyUse), hasKeyVersion: true,
        authenticating: Array(schema.utf8))
    else { throw AuthenticationFailure() }
    defer { zero(&text) }
    let json = Data(text.dropFirst(4).prefix(Int(UInt32(bigEndian: text, at: 0) ?? 0)))
    let manifest = try JSONDecoder().decode(Manifest.self, from: json)
    let files = zip(
      manifest.files, stride(from: 4 + json.count, to: text.count, by: AES256GCM.keyBytes)
    ).map { name, start in
      var key = Array(text[start...].prefix(AES256GCM.keyBytes))
      defer { zero(&key) }
      return SealedFile(name, key: SecretBytes(key), in: self)
    }
    adopt(manifest.files)
    return (manifest, files)
  }
}
