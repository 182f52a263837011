import Base
import Dicom
import DicomNetwork
import Messages
import RPC
import SiteMessages

/// Storage commitment (PS3.4, annex J): tells a PACS which objects are stored intact.
final class Commitments: Sendable {
  private struct Reference {
    let classUID: String
    let instanceUID: String

    var item: DataSet {
      DataSet([.referencedClassUID: classUID, .referencedInstanceUID: instanceUID])
    }
  }

  private struct Request {
    let transaction: String
    var references: [Reference]
    /// Whether the report waits for an unreachable owner. After a power failure, the owner may
    /// start later than the gateway.
    var waitsForOwner = false
    /// Whether an erasure has taken references away. The report must not claim full success then.
    var isIncomplete: Bool

    init?(_ set: DataSet) {
      isIncomplete = set.integer(.failureReason) != nil
      transaction = set.string(.transactionUID) ?? ""
      references = set.items(.referencedInstances).map {
        Reference(
          classUID: $0.string(.referencedClassUID) ?? "",
          instanceUID: $0.string(.referencedInstanceUID) ?? "")
      }
      guard !transaction.isEmpty, !references.isEmpty,
        references.allSatisfy({
          DicomUID.isUsable($0.classUID) && DicomUID.isUsable($0.instanceUID)
        })
      else { return nil }
    }

    var cost: Int { references.count + Commitments.requestCost }

    var dataSet: DataSet {
      var set = DataSet([.transactionUID: transaction])
      set.set(.referencedInstances, items: references.map(\.item))
      if isIncomplete { set.set(.failureReason, Status.noSuchInstance.code) }
      return set
    }
  }

  private struct Open {
    var request: Request
    let pacs: PACSPeer
    /// The task that reports, or nil until the request is durable.
    var task: Task<Void, Never>?
  }

  private let context: GatewayContext
  private let forwarder: Forwarder
  private let open = Locked<[SpoolEntry: Open]>([:])

  static let maximumRequestBytes = 4 << 20
  /// The limit on the cost of the open requests of each PACS.
  private static let maximumLoad = 100_000
  private static let requestCost = 200
  private static let syntax = TransferSyntax.explicitLittleEndian
  private static let reportPeriod = Duration.days(1)

  init(_ context: GatewayContext, _ forwarder: Forwarder) {
    self.context = context
    self.forwarder = forwarder
  }

  var oldestSeconds: UInt64 {
    let oldest: Duration? = open.withLock { $0.keys.map(\.age).max() }
    return (oldest ?? .zero).wholeMilliseconds / 1000
  }

  /// Responds to a request when it is durable. The report follows over a new association.
  func handle(_ set: DataSet, from pacs: PACSPeer, respond: (Status) async throws -> Void)
    async throws
  {
    guard let request = Request(set) else { return try await respond(.invalidArgument) }
    let entry = SpoolEntry(
      number: context.spool.nextNumber(), kind: .request, title: pacs.title,
      instance: Runtime.entropy.bytes(8).hex)
    do {
      try open.withLock {
        let costs = $0.filter { $0.key.title == entry.title }.map(\.value.request.cost)
        guard costs.reduce(request.cost, +) <= Self.maximumLoad else {
          throw RPCError(.resourceExhausted, "too many are open")
        }
        $0[entry] = Open(request: request, pacs: pacs)
      }
      try await write(request, as: entry)
    } catch {
      open.withLock { $0[entry] = nil }
      context.warn("request for commitment refused", ["reason": "\(error)"])
      return try await respond(.resourceLimitation)
    }
    defer { start(request, entry, for: pacs) }
    try await respond(.success)
  }

  /// Continues a request from before a restart. Blocks on the disk.
  func resume(_ entry: SpoolEntry) {
    let set = try? DataSet(
      context.spool.open(entry).read(at: 0, count: 2 * Self.maximumRequestBytes)[...],
      transferSyntax: Self.syntax)
    guard var request = set.flatMap(Request.init),
      let pacs = context.settings.pacs(titled: entry.title), pacs.mayAskForCommitment
    else {
      context.warn(
        "request for commitment dropped: it is damaged, or no longer allowed",
        ["title": "\(entry.title)"])
      try? context.spool.remove([entry])
      return
    }
    request.waitsForOwner = true
    start(request, entry, for: pacs)
  }

  /// The SOP Instance UIDs in the open requests.
  var instanceUIDs: [String] {
    open.withLock { $0.values.flatMap(\.request.references) }.map(\.instanceUID)
  }

  /// Takes erased instances out of the open requests. The others still get their report.
  func remove(instances erased: Set<String>) async throws {
    for (entry, found) in open.withLock({ $0 })
    where found.request.references.contains(where: { erased.contains($0.instanceUID) }) {
      guard let task = found.task else { throw RPCError(.notPurged, "a request is being written") }
      task.cancel()
      await task.value
      guard open.withLock({ $0[entry] != nil }) else { continue }
      var rest = found.request
      rest.references.removeAll { erased.contains($0.instanceUID) }
      rest.isIncomplete = true
      if rest.references.isEmpty {
        try await close(entry)
      } else {
        try await write(rest, as: entry)
        start(rest, entry, for: found.pacs)
      }
    }
  }

  private func write(_ request: Request, as entry: SpoolEntry) async throws {
    try await blocking { [context] in
      let draft = try Spool.Draft(in: context.spool, isCharged: false)
      try draft.finish(with: request.dataSet.encoded(transferSyntax: Self.syntax))
      try draft.commit { entry }
    }
  }

  private func close(_ entry: SpoolEntry) async throws {
    try await blocking { [context] in try context.spool.remove([entry]) }
    open.withLock { $0[entry] = nil }
  }

  private func start(_ request: Request, _ entry: SpoolEntry, for pacs: PACSPeer) {
    open.withLock { open in
      let task = context.spawn { [self] in
        do { try await report(request, entry, to: pacs) } catch {
          if Task.isCancelled { return }
          context.warn(
            "commitment not reported; the PACS must ask again",
            ["title": "\(pacs.title)", "reason": "\(error)"])
        }
        try? await context.backoff.run {
          try await close(entry)
        } shouldRetry: { _ in
          true
        }
      }
      open[entry] = Open(request: request, pacs: pacs, task: task)
    }
  }

  private func report(_ asked: Request, _ entry: SpoolEntry, to pacs: PACSPeer)
    async throws
  {
    let references = asked.references
    let end = Instant.now + context.settings.commitmentWait
    for reference in references {
      while forwarder.isPending(reference.instanceUID), .now < end {
        try await Runtime.clock.sleep(for: .milliseconds(100))
      }
    }
    let committed = try await context.backoff.run {
      // Each attempt asks again, because files may be removed meanwhile.
      var report = try await examine(
        references, of: pacs, waitingUntil: asked.waitsForOwner ? end : .now)
      if !report.items(.referencedInstances).isEmpty, try await waitForBuckets(),
        try await examine(references, of: pacs, waitingUntil: .now).difference(in: report) != nil
      {
        throw RPCError(.aborted, "the objects have changed during the wait for the buckets")
      }
      report.set(.transactionUID, asked.transaction)
      var request = Command(
        .eventReport, Syntax(SOPClass.commitment), [.affectedInstance: SOPClass.commitment + ".1"])
      let failed = report.items(.failedInstances)
      if asked.isIncomplete { report.set(.failedInstances, items: failed) }
      request.fields.set(.eventType, failed.isEmpty && !asked.isIncomplete ? 1 : 2)
      _ = try await context.call(
        pacs, proposing: [request.syntax], providing: [SOPClass.commitment]
      ) { try await $0.call(request, report) }
      return report.items(.referencedInstances).count
    } shouldRetry: {
      context.warn("commitment report failed", ["title": "\(pacs.title)", "reason": "\($0)"])
      return .now < end || entry.age < Self.reportPeriod
    }
    await context.record(
      "reported commitment", "\(committed) of \(references.count) committed, to \(pacs.title)")
  }

  /// Waits until the buckets have all that was stored before this call. The PACS may delete what is
  /// committed, and on a single server only the buckets outlast the disk.
  ///
  /// - Returns: whether it had to wait.
  private func waitForBuckets() async throws -> Bool {
    var hasWaited = false
    let start = Instant.now
    while case let waited = .now - start, try await context.site.bucketLag() > waited {
      guard waited < .seconds(3600) else {
        throw RPCError(.unavailable, "a bucket does not have the objects yet")
      }
      try await Runtime.clock.sleep(for: .seconds(2))
      hasWaited = true
    }
    return hasWaited
  }

  private func examine(_ references: [Reference], of pacs: PACSPeer, waitingUntil end: Instant)
    async throws -> DataSet
  {
    // If a copy is in the spool, the masters have an older one at most.
    let asked = Set(references.map(\.instanceUID).filter { !forwarder.isSpooled($0) })
    var states: [String: InstanceState]?
    do { states = try await context.site.states(of: Array(asked)) } catch  where end <= .now {}
    var committed = [DataSet]()
    var failed = [DataSet]()
    for reference in references {
      let uid = reference.instanceUID
      var item = reference.item
      let status: Status =
        switch states?[uid] {
        case let state? where !state.stored: .noSuchInstance
        case let state? where state.intact && !context.unkept.has(uid, from: pacs.title):
          state.classUid == reference.classUID ? .success : .otherClass
        default: .processingFailure
        }
      if status == .success {
        committed.append(item)
      } else {
        item.set(.failureReason, status.code)
        failed.append(item)
      }
    }
    var report = DataSet()
    if !committed.isEmpty { report.set(.referencedInstances, items: committed) }
    if !failed.isEmpty { report.set(.failedInstances, items: failed) }
    return report
  }
}

extension DicomTag {
  static let transactionUID = DicomTag(0x0008, 0x1195, .ui)
}
