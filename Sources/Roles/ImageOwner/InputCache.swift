import Base
import Glibc
import ImagePipeline
import RPC

/// The sealed inputs of this owner's images, one file for each (docs/formats/inputs.md).
///
/// Writes are not synchronized and may fail: re-coding fetches an image whose entry does not open.
public final class InputCache: Sendable {
  /// If false, the cache only removes what an earlier setting has left.
  let isOn: Bool
  private let folder: String
  private let reserveBytes: UInt64
  private let disk = SystemDisk()
  /// The images that may get an entry. A removal takes its image out, so that an upload or a fetch
  /// that it has overtaken leaves nothing behind.
  private let expected = Locked<Set<[UInt8]>>([])

  /// - Parameter reserveBytes: free space that stays for the audit journal and the keys.
  public init(folder: String, isOn: Bool, reserveBytes: UInt64 = 1 << 30) {
    (self.folder, self.isOn, self.reserveBytes) = (folder, isOn, reserveBytes)
  }

  private func path(_ id: [UInt8]) -> String { "\(folder)/\(id.hex.prefix(1))/\(id.hex)" }

  /// Call it before the masters confirm that the image exists, and ``stopExpecting(_:)`` later.
  func expect(_ id: [UInt8]) { expected.withLock { _ = $0.insert(id) } }

  func stopExpecting(_ id: [UInt8]) { expected.withLock { _ = $0.remove(id) } }

  private func isExpected(_ id: [UInt8]) -> Bool { expected.withLock { $0.contains(id) } }

  func write(_ sealed: [UInt8], of id: [UInt8]) async {
    guard isOn, !sealed.isEmpty, isExpected(id) else { return }
    try? await offload { [self] in
      let path = path(id)
      try disk.createDirectories(path.parentFolder)
      guard try disk.freeSpaceBytes(folder) >= reserveBytes else { return }
      try? disk.remove(path)
      defer { if !isExpected(id) { try? disk.remove(path) } }
      try disk.open(path, mode: .createNew).write(sealed, at: 0)
    }
  }

  /// Empty if there is no entry. Blocks the calling thread.
  func read(_ id: [UInt8]) -> [UInt8] {
    (try? RegularFile.contents(of: path(id), maximumBytes: NetworkInputs.maximumBytes)) ?? []
  }

  /// If this fails, the next sweep removes the entry.
  func remove(_ id: [UInt8]) async {
    stopExpecting(id)
    try? await offload { [self] in try disk.remove(path(id)) }
  }

  /// Durably removes the entries of all images that are not stored.
  func sweep(asking areStored: ([[UInt8]]) async throws -> [Bool]) async throws {
    expected.withLock { $0 = [] }
    for part in (0..<16).map({ "\(folder)/\(String($0, radix: 16))" }) {
      guard try await offload({ try PrivateFile.isThere(part) }) else { continue }
      let ids = try await offload { [disk] in
        try disk.listDirectory(part).compactMap { ImageID(hex: $0)?.bytes }
      }
      let stored = isOn ? try await areStored(ids) : ids.map { _ in false }
      try await offload { [self] in
        for (id, isStored) in zip(ids, stored) where !isStored {
          do throws(DiskError) { try disk.remove(path(id)) } catch {
            if error.code != ENOENT { throw error }
          }
        }
        try disk.synchronizeDirectory(part)
      }
    }
  }
}
