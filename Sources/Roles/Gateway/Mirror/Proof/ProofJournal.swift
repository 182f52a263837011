import Base
import Messages
import SiteMessages

/// The series whose contents a proof has compared, so that it can continue after a stop
/// (docs/formats/proof.md#the-progress).
final class ProofJournal: Sendable {
  /// Gets the number of further objects that are compared.
  typealias Progress = @Sendable (Int) async throws -> Void

  let beganAt: Timestamp
  let progress: Progress
  /// The number of objects that the PACS is asked for before the next record.
  let stepObjects = Locked(1)
  /// The marks that a stopped proof has left.
  private let earlier: Set<UInt64>
  private let disk: any Disk
  private let path: String
  /// Orders the writes of the batches.
  private let file = Locked(())

  private static let prefix = "proof-"
  /// The time without a record after which a proof begins again.
  private static let period = Duration.days(7)
  /// The file begins with the times of its first and its last record.
  private static let headerBytes = 16
  private static let markBytes = 8

  /// Reads what a stopped proof of the same period has left. Blocks on the disk.
  init(for request: ComparePacsRequest, _ remote: RemotePACS, progress: @escaping Progress) throws {
    let disk = remote.context.disk
    let folder = remote.context.mirrorFolder
    let values: [String] = [
      remote.peer.title, "\(remote.peer.address)", request.since, request.until,
      "\(request.withoutUndated)",
    ]
    let name = Array(sha256(Array(values.joined(separator: "\\").utf8)).prefix(8)).hex
    let path = "\(folder)/\(Self.prefix)\(name)"
    try disk.createDirectories(folder)
    try Self.removeExpired(in: folder, on: disk)
    if request.restarts { try disk.removeIfPresent(path) }
    let bytes: [UInt8] = try disk.exists(path) ? disk.read(path, maximumBytes: 1 << 30) : []
    let offsets = stride(from: Self.headerBytes, to: bytes.count, by: Self.markBytes)
    earlier = Set(offsets.compactMap { UInt64(bigEndian: bytes, at: $0) })
    beganAt = Timestamp(nonzero: UInt64(bigEndian: bytes, at: 0) ?? 0) ?? Runtime.clock.wallTime()
    self.disk = disk
    self.path = path
    self.progress = progress
  }

  private static func removeExpired(in folder: String, on disk: any Disk) throws {
    let oldest = (Runtime.clock.wallTime() - period).milliseconds
    for name in try disk.listDirectory(folder) where name.hasPrefix(prefix) {
      let path = "\(folder)/\(name)"
      let header = try disk.open(path, mode: .readOnly).read(at: 0, count: headerBytes)
      let last = UInt64(bigEndian: header, at: 8) ?? 0
      if last < oldest { try disk.removeIfPresent(path) }
    }
  }

  var isResumed: Bool { !earlier.isEmpty }

  func has(_ mark: UInt64) -> Bool { earlier.contains(mark) }

  /// Records the marks of compared series.
  func add(_ marks: [UInt64]) async throws {
    if marks.isEmpty { return }
    try await blocking { [self] in try file.withLock { _ in try write(marks) } }
  }

  private func write(_ marks: [UInt64]) throws {
    var header: [UInt8] = []
    header.append(bigEndian: beganAt.milliseconds)
    header.append(bigEndian: Runtime.clock.wallMilliseconds())
    var bytes: [UInt8] = []
    for mark in marks { bytes.append(bigEndian: mark) }
    guard disk.exists(path) else { return try disk.write(header + bytes, to: path) }
    let opened = try disk.open(path, mode: .readWrite)
    // A crash may have left a part of a mark.
    let size = try opened.sizeBytes()
    let end = max(UInt64(Self.headerBytes), size - size % UInt64(Self.markBytes))
    try opened.write(bytes, at: end)
    // The first time stays, because the marks of a concurrent proof may be older than this one.
    try opened.write(Array(header[8...]), at: 8)
    try opened.synchronizeData()
  }

  /// Deletes the records of a proof that has ended, so that the next one compares all again.
  func remove() async throws {
    try await blocking { [self] in
      try disk.removeIfPresent(path)
      try disk.synchronizeDirectory(path.parentFolder)
    }
  }
}
