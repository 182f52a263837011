import Base
import Messages
import RPC
import SegmentStore

/// The identity of a slave's store, which the slave keeps in its state folder.
///
/// Without it, a slave would make a new store on the mount point of a missing disk. The disk's
/// return would then hide shadows that the slave has acknowledged. All calls block.
struct KnownStore: Sendable {
  let node: String
  let stateDirectory: String
  /// The folder of the store.
  let directory: String
  /// Whether the store has a bucket. The store itself then decides about an empty folder.
  var hasBucket = false

  private static let identityDigits = 32

  /// The file with the store's identity in hexadecimal digits. If it is missing, the slave takes
  /// any folder. If it has no identity, the slave takes any folder that is not empty.
  static func path(in stateDirectory: String) -> String { stateDirectory + "/has-segments" }

  private var path: String { Self.path(in: stateDirectory) }

  private func recorded() throws -> String? {
    guard try Runtime.disk.contains(path) else { return nil }
    let bytes = try Runtime.disk.read(path, maximumBytes: 1024)
    return String(decoding: bytes.prefix(Self.identityDigits), as: UTF8.self)
  }

  private func present() throws -> String? {
    try SegmentStore.identity(in: directory, disk: Runtime.disk)?.hex
  }

  /// Returns why the slave must not use its folder, or nil if it may.
  func refusal() throws -> RPCError? {
    guard let known = try recorded() else { return nil }
    if let found = try present() {
      if found == known || known.count < Self.identityDigits { return nil }
      return RPCError(.wrongStore, "\(directory) has another store than that of \(node)")
    }
    // A folder that was deleted from the state folder is no mount point, so no disk can return.
    let isDeleted =
      try directory == stateDirectory + "/segments" && !Runtime.disk.contains(directory)
    if hasBucket || isDeleted { return nil }
    return RPCError(.wrongStore, "\(directory) is empty, but \(node) has had a store there")
  }

  /// Runs `open`, which opens the store or makes a new one, and records that store's identity.
  func opening<Service>(_ open: () throws -> Service) throws -> Service {
    let isNew = try present() == nil
    if isNew, !hasBucket { try forget() }
    let service = try open()
    guard let identity = try present(), try identity != recorded() else { return service }
    do { try Runtime.disk.write(Array("\(identity)\n".utf8), to: path) } catch {
      // A slave with a full disk must still serve what it has. Its next start tries again.
      if isNew { throw error }
    }
    return service
  }

  /// Gives up the former store, because an operator has said that the disk is new. Throws, and
  /// changes nothing, if the folder has another store or cannot be made.
  func acceptEmptyFolder() throws {
    if try present() != nil {
      if let refusal = try refusal() { throw refusal }
      return
    }
    do throws(DiskError) {
      _ = try Runtime.disk.createDirectory(directory)
      try Runtime.disk.checkCanWrite(directory + "/probe")
      try Runtime.disk.synchronizeDirectory(directory.parentFolder)
    } catch { throw RPCError(.wrongStore, "\(node) cannot make a store: \(error)") }
    try forget()
  }

  /// Removes the record before a new store is made, so that a crash leaves no foreign store.
  private func forget() throws {
    if try Runtime.disk.contains(path) { try Runtime.disk.removeDurably(path) }
  }
}
