import Base
import DaemonSupport
import Glibc
import Logging

/// Brings officers' shares to a daemon that waits for its seal key.
///
/// A sealed daemon has no certificate and cannot serve TLS. So the shares pass through a named pipe
/// in its state folder, which puts no byte on the disk.
struct Unsealing: Sendable {
  private let directory: String
  private var pipePath: String { directory + "/unseal" }
  /// The file that exists while the daemon waits. It has two numbers: of the received shares, and
  /// of the different valid ones.
  private var statusPath: String { directory + "/unseal-status" }

  init(stateDirectory: String) { directory = stateDirectory }

  /// Waits until enough shares have arrived, or until the task is cancelled.
  func wait(for identifier: [UInt8], needed: Int, logger: Logger) async throws -> SealKey {
    unlink(pipePath)
    try Runtime.disk.write(Array("0 0".utf8), to: statusPath)
    // Open the pipe for writing too, so that it has no end of file between two officers.
    let pipe = mkfifo(pipePath, 0o600) == 0 ? open(pipePath, O_RDWR | O_NONBLOCK | O_CLOEXEC) : -1
    guard pipe >= 0 else { throw KeyStoreError.file(DiskError(.open, pipePath)) }
    defer {
      close(pipe)
      unlink(pipePath)
    }
    logger.warning(
      "sealed; officers must run 'sfmedir-kce unseal'", metadata: ["needed": "\(needed)"])
    var shares: [SealShare] = []
    var received = 0
    while true {
      ServiceManager().notify(
        "EXTEND_TIMEOUT_USEC=60000000\nSTATUS=sealed: \(shares.count) of \(needed) shares")
      try await Runtime.clock.sleep(for: .milliseconds(200))
      var bytes = [UInt8](repeating: 0, count: SealShare.byteCount)
      defer { zero(&bytes) }
      guard read(pipe, &bytes, bytes.count) == bytes.count else { continue }
      received += 1
      if let share = SealShare(bytes), share.identifier == identifier, !shares.contains(share) {
        shares = (shares + [share]).suffix(SealShare.maximumCount)
        logger.notice("share received", metadata: ["number": "\(share.index)"])
      }
      if let key = SealKey(shares: shares, needed: needed) {
        unlink(statusPath)
        ServiceManager().status("unsealed")
        return key
      }
      try Runtime.disk.write(Array("\(received) \(shares.count)".utf8), to: statusPath)
    }
  }

  /// Sends a share.
  ///
  /// - Returns: how many different shares the daemon has; nil if it is unsealed now.
  func send(_ share: SealShare) async throws -> Int? {
    let pipe = open(pipePath, O_WRONLY | O_NONBLOCK | O_CLOEXEC | O_NOFOLLOW)
    guard pipe >= 0 else {
      throw errno == EACCES
        ? KeyStoreError.file(DiskError(.open, pipePath)) : .notWaiting(path: directory)
    }
    defer { close(pipe) }
    let before = status
    var found = stat()
    guard fstat(pipe, &found) == 0, found.st_mode & S_IFMT == S_IFIFO,
      share.withBytes({ write(pipe, $0, $0.count) }) == SealShare.byteCount
    else { throw KeyStoreError.notWaiting(path: directory) }
    for _ in 0..<1200 {
      let now = status
      if now != before { return now.last }
      try await Runtime.clock.sleep(for: .milliseconds(50))
    }
    throw KeyStoreError.notWaiting(path: directory)
  }

  private var status: [Int] {
    let bytes = (try? Runtime.disk.readSecret(statusPath, maximumBytes: 64)) ?? []
    return String(decoding: bytes, as: UTF8.self).split(separator: " ").compactMap { Int($0) }
  }
}
