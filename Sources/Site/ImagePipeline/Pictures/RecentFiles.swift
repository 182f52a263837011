import Base
import BoundedCache
import Dicom
import Messages
import SiteMessages

/// The files that an owner has just stored, in memory until its background jobs have looked at
/// them. A job fetches a file from the masters only if it is not here.
///
/// No caller gets these bytes, and a job asks only for files that the masters have listed.
package final class RecentFiles: Sendable {
  /// A job that reads each new file once.
  package enum Use: Sendable { case pixelCheck, embedding }

  package struct File: Sendable {
    /// The form that other sites get.
    let shared: [UInt8]
    /// What rebuilds the original, or nil if `shared` is the original.
    fileprivate let remainder: [UInt8]?
    let metadata: FileMetadata
    let identity: FileIdentity?

    /// Rebuilds the file as it was uploaded. This is CPU-bound.
    package var original: [UInt8]? {
      guard let remainder else { return shared }
      return Remainder.apply(remainder, to: shared)
    }

    /// Reads the original's attributes, or returns nil if it is no DICOM file. This is CPU-bound.
    var attributes: DataSet? {
      guard metadata.dicom != nil else { return nil }
      let start = if let remainder { Remainder.header(remainder) } else { shared }
      return start.flatMap { try? DicomObject(prefix: $0) }?.dataSet
    }

    fileprivate var memoryBytes: Int { shared.count + (remainder?.count ?? 0) + (4 << 10) }
  }

  private struct Entry {
    let file: File
    var uses: Set<Use>
  }

  /// The time after which a file is dropped that a job has not asked for. Another owner of the site
  /// may have done the work, or another slice was chosen.
  package static let lifetime = Duration.seconds(60)

  private let entries: Locked<BoundedCache<FileID, Entry>>
  private let clock: any Clock

  package init(maximumBytes: Int, clock: any Clock = Runtime.clock) {
    entries = Locked(BoundedCache(capacityBytes: maximumBytes, lifetime: Self.lifetime))
    self.clock = clock
  }

  package var memoryBytes: Int { entries.withLock { $0.sizeBytes } }

  /// Keeps the files of a stored object for those of `uses` that apply to them. If the memory is
  /// full, the earlier files stay, because the jobs come to them first.
  package func keep(_ files: [PreparedFile], of record: ObjectRecord, for uses: Set<Use>) {
    let numbers = Set(record.pictures.map(\.file))
    let described = Set(record.files.filter { numbers.contains($0.number) }.map(\.fileID))
    let now = clock.now
    for prepared in files {
      let description = prepared.description
      var uses = uses
      if !described.contains(prepared.id.bytes) { uses.remove(.embedding) }
      if !description.shared.staysAtSite.isEmpty { uses.remove(.pixelCheck) }
      guard !uses.isEmpty, prepared.spooled == nil, description.shared.attachedBytes == 0 else {
        continue
      }
      let file = File(
        shared: prepared.bytes, remainder: description.needsRemainder ? description.remainder : nil,
        metadata: description.metadata, identity: description.identity)
      entries.withLock { [uses] entries in
        entries.remove(prepared.id)
        guard entries.hasRoom(forBytes: file.memoryBytes) else { return }
        entries.insert(
          Entry(file: file, uses: uses), for: prepared.id, sizeBytes: file.memoryBytes, at: now)
      }
    }
  }

  package func contains(_ id: FileID) -> Bool { entries.withLock { $0[id] != nil } }

  /// Returns a file if it is here, and drops it unless another job still needs it.
  ///
  /// - Parameter use: the job that is done with the file, or nil to leave the file here.
  package func file(_ id: FileID, for use: Use?) -> File? {
    entries.withLock { entries in
      guard let file = entries[id]?.file else { return nil }
      if let use { entries.update(id) { $0.uses.remove(use) } }
      if entries[id]?.uses.isEmpty == true { entries.remove(id) }
      return file
    }
  }

  package func removeExpired() {
    let now = clock.now
    entries.withLock { $0.removeExpired(at: now) }
  }

  package func removeAll() { entries.withLock { $0.removeAll() } }
}
