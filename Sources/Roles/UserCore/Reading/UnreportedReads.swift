import Base
import Messages
import RPC

/// The reads of other sites' cached files that the masters' audit lacks so far. A file has them
/// too, so that they outlast a crash. Each of its records is BE32(size) and an `AuditEntry`.
///
/// The actor has a thread of its own, because it blocks on the disk.
actor UnreportedReads {
  /// A person with a purpose, and what that person has got.
  struct Viewer: Hashable {
    let person: Identity?
    let purpose: String?
    let sawOnlyMetadata: Bool
  }

  private static let onlyMetadata = "metadata only"

  private let path: String
  private let queue = BlockingQueue()
  private var pending: [Viewer: Set<FileID>] = [:]
  private var isLoaded = false
  /// The open file and its size, or nil if the next change must write it anew.
  private var appending: (file: any DiskFile, size: UInt64)?

  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  init(path: String) { self.path = path }

  func all() throws -> [Viewer: Set<FileID>] {
    try load()
    return pending
  }

  /// Adds reads, and returns the number of the viewer's unreported files once they are on the disk.
  func add(_ files: [FileID], of viewer: Viewer) throws -> Int {
    try load()
    let new = Set(files).subtracting(pending[viewer] ?? [])
    if !new.isEmpty {
      let record = Self.record(new, of: viewer)
      if let (file, size) = appending.take() {
        try file.write(record, at: size)
        try file.synchronizeData()
        appending = (file, size + UInt64(record.count))
      } else {
        try writeAll(and: record)
      }
      pending[viewer, default: []].formUnion(new)
    }
    return pending[viewer]?.count ?? 0
  }

  /// Forgets reads that the masters have recorded.
  func remove(_ reported: [Viewer: [FileID]]) {
    for (viewer, files) in reported {
      pending[viewer]?.subtract(files)
      if pending[viewer]?.isEmpty == true { pending[viewer] = nil }
    }
    appending = nil
    // If the file stays as it is, a restart only repeats reports.
    if pending.isEmpty { try? Runtime.disk.remove(path) } else { try? writeAll(and: []) }
  }

  private func writeAll(and record: [UInt8]) throws {
    let bytes = pending.flatMap { Self.record($1, of: $0) } + record
    try Runtime.disk.write(bytes, to: path)
    appending = (try Runtime.disk.open(path, mode: .readWrite), UInt64(bytes.count))
  }

  private static func record(_ files: Set<FileID>, of viewer: Viewer) -> [UInt8] {
    let entry = AuditEntry(
      person: viewer.person?.uri ?? "", purpose: viewer.purpose ?? "",
      files: files.sorted().map(\.bytes), detail: viewer.sawOnlyMetadata ? onlyMetadata : ""
    ).encoded()
    var size: [UInt8] = []
    size.append(bigEndian: UInt32(entry.count))
    return size + entry
  }

  /// Reads what an earlier run has left. A torn last record belongs to a read without an answer.
  private func load() throws {
    if isLoaded { return }
    let disk = Runtime.disk
    let bytes = try disk.contains(path) ? disk.read(path, maximumBytes: 1 << 30) : []
    var start = 0
    while let size = UInt32(bigEndian: bytes, at: start).map(Int.init), size > 0,
      start + 4 + size <= bytes.count,
      let entry = try? AuditEntry(decoding: Array(bytes[start + 4..<start + 4 + size]))
    {
      let viewer = Viewer(
        person: Identity(uri: entry.person), purpose: entry.purpose.isEmpty ? nil : entry.purpose,
        sawOnlyMetadata: entry.detail == Self.onlyMetadata)
      pending[viewer, default: []].formUnion(entry.files.compactMap { FileID($0) })
      start += 4 + size
    }
    isLoaded = true
  }
}
