import Base
import Dicom
import Messages
import RPC
import SiteMessages

/// Continues the work that the spool has from an earlier run, when an owner has opened its keys.
final class SpoolRecovery: Sendable {
  private let services: Services
  /// The entries whose keys no owner has opened yet.
  private let locked = Locked<[SpoolEntry]>([])
  /// Why the last question to the owner has failed, or nil if it has not.
  private let problem = Locked<RPCError?>(nil)

  private static let keysAtOnce = 100
  /// The time between questions. A site that was erased and founded again has another public key.
  private static let interval = Duration.hours(1)

  private var context: GatewayContext { services.context }
  private var spool: Spool { context.spool }

  /// Reads the spool, and continues what needs no owner. Blocks on the disk.
  init(_ services: Services) throws {
    self.services = services
    let entries = try spool.recover()
    locked.withLock { $0 = entries.filter(\.isLocked) }
    services.forwarder.add(entries.filter(\.isObject).map { ($0, series(of: $0)) })
    services.messages.resume(entries.filter { $0.kind == .message })
    resume(entries.filter { !$0.isLocked })
  }

  /// The entries that cannot be read yet.
  var lockedEntries: [SpoolEntry] { locked.withLock { $0 }.filter(spool.contains) }

  /// The age of the oldest request for commitment that cannot be read yet.
  var oldestRequestSeconds: UInt64 {
    guard let oldest = lockedEntries.first(where: { $0.kind == .request }) else { return 0 }
    return oldest.age.wholeMilliseconds / 1000
  }

  func start() {
    context.spawn { [self] in
      while (try? await exchangeKeysUntilAnswered()) != nil {
        guard (try? await Runtime.clock.sleep(for: Self.interval)) != nil else { return }
      }
    }
  }

  func report(into status: inout GatewayStatusReply) {
    let waiting = lockedEntries
    status.waitingQueries += UInt64(waiting.count { $0.kind == .query })
    if case let count = spool.plainCount, count > 0 {
      status.problems.append(
        "\(count) files of the former version are not encrypted; make room on the disk, and restart"
      )
    }
    guard let problem = problem.withLock({ $0 }) else { return }
    if !waiting.isEmpty {
      status.problems.append("\(waiting.count) files wait for their key: \(problem)")
    }
    if spool.keys.hasBareKey {
      status.problems.append("the spool's key is on its disk until an owner answers: \(problem)")
    }
  }

  private func exchangeKeysUntilAnswered() async throws {
    try await context.backoff.run(exchangeKeys) { error in
      let cause = error as? RPCError ?? RPCError(.internalError, "\(error)")
      if problem.withLock({ exchange(&$0, with: cause) }) == nil {
        context.warn("spool keys not exchanged with the owner; retrying", ["reason": "\(error)"])
      }
      return true
    }
    problem.withLock { $0 = nil }
  }

  private func exchangeKeys() async throws {
    try? await blocking { [spool] in try spool.keys.prepare() }
    var publicKey: [UInt8]
    repeat {
      let awaited = spool.keys.awaited.prefix(Self.keysAtOnce)
      var answer = try await context.site.ask(SpoolQuestion(sealedKeys: awaited.map(\.sealed)))
      defer { for index in answer.keys.indices { zero(&answer.keys[index]) } }
      guard answer.keys.count == awaited.count else {
        throw RPCError(.internalError, "the owner has not answered for all keys")
      }
      for (key, secret) in zip(awaited, answer.keys) { spool.keys.take(secret, for: key.id) }
      publicKey = answer.publicKey
    } while !spool.keys.awaited.isEmpty
    try await blocking { [self, publicKey] in
      unlock()
      try spool.keys.protect(with: publicKey)
    }
  }

  /// Blocks on the disk.
  private func unlock() {
    let entries = lockedEntries.map { entry in
      var entry = entry
      entry.isLocked = false
      entry.series = series(of: entry)
      if entry.refusal != nil { entry.refusal = spool.reason(of: entry) }
      return entry
    }
    services.forwarder.unlock(entries.filter(\.isObject))
    services.messages.unlock(entries.filter { $0.kind == .message })
    resume(entries)
    // An erasure must find each entry, either here or with its service.
    locked.withLock { $0 = [] }
  }

  /// Continues the queries and the requests for commitment. Blocks on the disk.
  private func resume(_ entries: [SpoolEntry]) {
    // All headers are read first, so that no study is answered in parts.
    let queries = entries.filter { $0.kind == .query }.map { entry in
      SimilarQueries.Picture(entry, try? spool.open(entry).header())
    }
    for query in queries { services.queries.add(query) }
    for entry in entries where entry.kind == .request { services.commitments.resume(entry) }
  }

  private func series(of entry: SpoolEntry) -> String? {
    guard entry.kind == .object, !entry.isLocked else { return nil }
    let uid = (try? spool.open(entry).header(bytes: 16 << 10))?.dataSet.string(.seriesUID)
    return uid == "" ? nil : uid
  }
}

extension SpoolEntry {
  /// Whether the entry is for the archive.
  var isObject: Bool { kind == .object || kind == .note }
}
