import Base
import Glibc
import Logging
import RPC

/// Sends each flushed entry of a journal to this machine's syslog daemon at least once.
final class SyslogExport: Sendable {
  private struct Delivery {
    /// An idle connection from before the batch. It closes if rsyslog ends.
    let idle: LocalSocket
    let socket: LocalSocket
    let end: JournalPosition
  }

  /// The size of a batch. It should fit into the socket's buffer, so that a slow receiver gets no
  /// half message.
  private static let batchBytes = 64 << 10

  private let journal: AuditJournal
  private let socketPath: String
  private let actions: [String: AuditAction]
  private let timeoutSeconds: Int
  private let logger: Logger
  private let failing = Locked(false)
  /// The cursor, or nil until its file has been read.
  private let position = Locked<JournalPosition?>(nil)
  /// A batch that a slow receiver can still read. Sending it again would duplicate it.
  private let unconfirmed = Locked<Delivery?>(nil)

  init(
    _ journal: AuditJournal, to socketPath: String,
    actions: [String: AuditAction] = AuditPolicy.actions, timeoutSeconds: Int = 30, logger: Logger
  ) {
    self.actions = actions
    self.timeoutSeconds = timeoutSeconds
    self.journal = journal
    self.socketPath = socketPath
    self.logger = logger
  }

  /// The position before which the receiver has all entries.
  var cursor: JournalPosition { position.withLock { $0 } ?? JournalPosition() }
  var isFailing: Bool { failing.withLock { $0 } }
  private var cursorPath: String { "\(journal.folder.path)/exported" }

  /// Sends batches until the receiver has the entries that are flushed now, or until one fails.
  func catchUp() async {
    let end = journal.status.flushed
    do {
      while cursor < end, !Task.isCancelled {
        try await blocking { try self.sendBatch(before: end) }
        if failing.withLock({ exchange(&$0, with: false) }) {
          logger.notice("audit export works again")
        }
      }
    } catch {
      if failing.withLock({ exchange(&$0, with: true) }) { return }
      logger.warning("audit export failed; retrying", metadata: ["reason": "\(error)"])
    }
  }

  private func sendBatch(before end: JournalPosition) throws {
    if let delivery = unconfirmed.withLock({ $0.take() }) { return try confirm(delivery) }
    let known = position.withLock { $0 } ?? storedCursor(before: end)
    let window = try journal.folder.window(from: known, before: end, bytes: Self.batchBytes)
    var next = window.following
    var batch = [UInt8]()
    for record in window.records where batch.count < Self.batchBytes {
      if let entry = record.entry {
        batch += DicomMessage(entry, hash: record.tip.hash, actions: actions).frames
      }
      next = window.position(after: record)
    }
    guard !batch.isEmpty else { return try advance(to: next) }
    let delivery = try Delivery(idle: connect(), socket: connect(), end: next)
    try delivery.socket.send(batch)
    try confirm(delivery)
  }

  private func connect() throws(DiskError) -> LocalSocket {
    try LocalSocket(.stream, at: socketPath, timeoutSeconds: timeoutSeconds)
  }

  private func advance(to next: JournalPosition) throws {
    position.withLock { $0 = next }
    var bytes: [UInt8] = []
    bytes.append(bigEndian: next.segment)
    bytes.append(bigEndian: next.offset)
    bytes.append(bigEndian: Checksum.crc32c(bytes))
    try Runtime.disk.write(bytes, to: cursorPath)
  }

  /// Advances the cursor if rsyslog has taken the batch, and throws otherwise. Syslog has no
  /// acknowledgements, but rsyslog closes a stream only after it has sent all its messages. A crash
  /// closes it too, so an empty second stream shows that rsyslog still runs. The idle connection
  /// shows that it has not restarted.
  private func confirm(_ delivery: Delivery) throws {
    do throws(DiskError) {
      try delivery.socket.finish()
      try connect().finish()
      try delivery.idle.checkOpen()
    } catch {
      if error.code == ETIMEDOUT { unconfirmed.withLock { $0 = delivery } }
      throw error
    }
    try advance(to: delivery.end)
  }

  /// Reads the cursor's file. Returns the start of the journal if the file is missing or invalid.
  private func storedCursor(before end: JournalPosition) -> JournalPosition {
    guard let bytes = try? Runtime.disk.read(cursorPath, maximumBytes: 20),
      UInt32(bigEndian: bytes, at: 16) == Checksum.crc32c(Array(bytes.prefix(16))),
      let segment = UInt64(bigEndian: bytes, at: 0), let offset = UInt64(bigEndian: bytes, at: 8),
      JournalPosition(segment: segment, offset: offset) <= end
    else { return JournalPosition() }
    return JournalPosition(segment: segment, offset: offset)
  }
}
