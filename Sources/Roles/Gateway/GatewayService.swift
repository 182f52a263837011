import Base
import Cases
import DaemonSupport
import Dicom
import Enrollment
import Logging
import Messages
import Monitoring
import RPC
import SiteClient
import SiteMessages

/// The gateway of a site: the DICOM node that receives objects and queries from a PACS, and the
/// receiver of HL7 messages. It has no key of the archive, and hands everything to the site's owner
/// and user daemons.
package final class GatewayService: NodeService {
  let services: Services
  let reception: Reception
  let hl7: HL7Reception
  let recovery: SpoolRecovery
  let mirrors: Mirrors
  private let identity: Identity
  /// The group for the mirrors' jobs, or nil if a test runs their steps.
  private let workers: Workers?
  /// The site's erasures that wait for a purge, from the last bulletin.
  private let erasures = Locked<[PendingErasure]>([])

  private var context: GatewayContext { services.context }

  /// Opens spool and ports, and continues the work in the spool. Blocks.
  convenience init(
    _ settings: GatewaySettings, node: Node, owner: Channel, user: Channel, readers: Readers
  ) throws {
    let certificate = Certificate(pem: node.certificates.identity.credentials.certificatePEM)
    let context = try GatewayContext(
      settings, folder: node.settings.stateDirectory + "/spool",
      enrolment: certificate?.publicKey.digest ?? [],
      site: Site((owner, user)), audit: node.audit, loop: node.group.nextLoop(),
      logger: node.logger)
    try self.init(context, identity: node.identity, readers: readers, workers: node.workers.group())
    { [certificates = node.certificates] in certificates.identity.credentials }
  }

  init(
    _ context: GatewayContext, identity: Identity, readers: Readers? = nil, workers: Workers? = nil,
    signer: @escaping Proof.Signer
  ) throws {
    self.identity = identity
    self.workers = workers
    services = Services(context, readers: readers)
    mirrors = Mirrors(services, identity: identity, signer: signer)
    reception = try Reception(services)
    hl7 = try HL7Reception(services)
    recovery = try SpoolRecovery(services)
  }

  package var interceptors: [any ServerInterceptor] { [SiteGate(identity)] }

  package var facts: Logger.Metadata {
    [
      "title": "\(context.settings.title)", "dicom_ports": "\(reception.portNumbers)",
      "hl7_ports": "\(hl7.portNumbers)",
    ]
  }

  package func start() async {
    recovery.start()
    services.queries.start()
    reception.start()
    hl7.start()
    guard let workers else { return }
    for mirror in mirrors.all { mirror.start(on: workers) }
    for sender in services.priorSenders { sender.start(on: workers) }
  }

  package func stop() async {
    await workers?.stop()
    reception.close()
    hl7.close()
    await context.stop()
  }

  /// Takes the KCE's latest bulletin, which lists the revoked certificates. A DICOM peer whose
  /// certificate is revoked can then no longer query, retrieve or store through the gateway.
  package func follow(_ bulletin: Bulletin) {
    services.readers?.follow(bulletin)
    erasures.withLock { $0 = bulletin.erasures }
  }

  /// Reads the gateway's TLS certificates for DICOM again. A failure is logged.
  package func reload() async {
    guard let files = context.settings.tls, let tls = context.tls else { return }
    do {
      let credentials = try await blocking { try files.read() }
      try tls.server.reload(credentials)
      try tls.client.reload(credentials)
    } catch {
      context.warn("DICOM certificates not reloaded", ["reason": "\(error)"])
    }
  }

  package func purge(erasuresOf sites: Set<String>, through logIndex: UInt64) async throws
    -> [String]
  {
    let isConcerned = sites.contains(identity.site) || erasures.withLock { !$0.isEmpty }
    return isConcerned ? try await purge(through: logIndex) : []
  }

  /// Deletes what the site's pending erasures cover from the spool. Returns remarks for their
  /// receipts about what stays. `logIndex` is ignored.
  package func purge(through logIndex: UInt64) async throws -> [String] {
    let pending = erasures.withLock { $0 }
    for mirror in mirrors.all { mirror.forgetStudies() }
    // A key control entity of the former version lists no erasures.
    let remarks =
      try await pending.isEmpty
      ? remarksOnSpool()
      : SpoolErasure(services: services, recovery: recovery, erasures: pending).run()
    // Batches also have the encrypted bytes of objects that were stored before the erasure.
    try await blocking { [context] in try context.spool.batches.wipe() }
    return remarks
  }

  private func remarksOnSpool() -> [String] {
    let status = status
    guard status.spoolBytes > 0 else { return [] }
    let messages = services.messages.entries.count
    return [
      "its spool has \(status.waitingObjects) waiting objects, \(status.refusedObjects) refused "
        + "objects\(messages > 0 ? ", \(messages) HL7 messages" : "") and "
        + "\(status.waitingQueries) queries (\(status.spoolBytes) bytes with running "
        + "transfers); they may be copies of erased files, see 'sfmedir admin pacs status'"
    ]
  }

  /// Throws if the spool takes nothing, or if an object or a message has waited for a quarter of an
  /// hour. Blocks.
  func checkSpool() throws {
    if context.spoolProblem.withLock({ $0 != nil }) {
      // The cause may have ended since the last object.
      try Spool.Draft(in: context.spool).append([UInt8](repeating: 0, count: 1 << 20))
    }
    let status = status
    for (what, seconds) in [
      ("an object", status.oldestWaitingSeconds),
      ("an HL7 message", status.messages?.oldestWaitingSeconds ?? 0),
    ] where seconds > 900 {
      throw RPCError(
        .unavailable, "\(what) has waited for \(seconds) s; see 'sfmedir admin pacs status'")
    }
  }

  /// The acknowledged objects and messages that only the spool has.
  var unsafeFiles: UnsafeFiles {
    var unsafeFiles = services.forwarder.unsafeFiles
    (unsafeFiles.waitingMessages, unsafeFiles.refusedMessages) = services.messages.counts
    return unsafeFiles
  }

  var status: GatewayStatusReply {
    let counters = context.counters.withLock { $0 }
    var status = GatewayStatusReply(
      node: identity.node, title: context.settings.title,
      purpose: context.settings.purpose?.rawValue ?? "",
      associations: UInt32(context.associations.withLock { $0 }),
      spoolBytes: context.spool.usedBytes,
      quotaBytes: context.spool.quotaBytes, receivedObjects: counters.received,
      storedObjects: counters.stored, answers: counters.answers)
    status.droppedCounts = context.unkept.counts
    status.droppedObjects = status.droppedCounts.map(\.objects).reduce(0, +)
    status.dropped = context.unkept.latest
    status.problems = context.spoolProblem.withLock { $0.map { ["last object: \($0)"] } ?? [] }
    services.forwarder.report(into: &status)
    services.queries.report(into: &status)
    recovery.report(into: &status)
    for sender in services.priorSenders { sender.report(into: &status) }
    status.mirrors = mirrors.statuses + mirrors.unmirrored
    var messages = MessageStatus(
      isOn: !context.settings.hl7Senders.isEmpty, connections: UInt32(hl7.connectionCount),
      rejectedConnections: counters.rejectedHL7Connections)
    hl7.intake.report(into: &messages)
    services.messages.report(into: &messages, problems: &status.problems)
    status.messages = messages
    return status
  }

  package func collect(into page: inout MetricsPage) async {
    let status = status
    let counters = context.counters.withLock { $0 }
    for (name, help, value) in [
      ("sfmedir_gateway_associations", "Open associations.", UInt64(status.associations)),
      ("sfmedir_gateway_waiting_objects", "Objects not yet stored.", status.waitingObjects),
      ("sfmedir_gateway_backlog_seconds", "Age of the oldest one.", status.oldestWaitingSeconds),
      (
        "sfmedir_gateway_commitment_seconds", "Age of the oldest open request for commitment.",
        max(services.commitments.oldestSeconds, recovery.oldestRequestSeconds)
      ),
      ("sfmedir_gateway_refused_objects", "Objects that the owner refused.", status.refusedObjects),
      ("sfmedir_gateway_waiting_queries", "Objects without an answer.", status.waitingQueries),
      ("sfmedir_gateway_spool_bytes", "Used part of the spool.", status.spoolBytes),
      ("sfmedir_gateway_spool_quota_bytes", "Size of the spool.", status.quotaBytes),
    ] { page.gauge(name, help, value) }
    for (name, help, value) in [
      ("sfmedir_gateway_received_total", "Objects acknowledged.", counters.received),
      ("sfmedir_gateway_turned_away_total", "Objects not acknowledged.", counters.turnedAway),
      ("sfmedir_gateway_stored_total", "Objects that the owner stored.", counters.stored),
      ("sfmedir_gateway_answers_total", "Answers sent to a PACS.", counters.answers),
      ("sfmedir_gateway_rejections_total", "Associations rejected.", counters.rejectedAssociations),
    ] { page.counter(name, help, value) }
    for reason in Reason.ofDrops.map(\.rawValue) {
      page.counter(
        "sfmedir_gateway_dropped_total", "Objects that the owner left out on purpose.",
        status.droppedCounts.first { $0.reasonName == reason }?.objects ?? 0, [("reason", reason)])
    }
    status.messages?.collect(into: &page)
    mirrors.collect(into: &page)
  }

  // MARK: calls

  func retry(_ numbers: [UInt64], withObjects: Bool) -> RefusedCount {
    RefusedCount(
      objects: withObjects ? UInt64(services.forwarder.retry(numbers)) : 0,
      messages: UInt64(services.messages.retry(numbers)))
  }

  /// - Parameter withObjects: false for a web server, which must not destroy the only copy of a
  ///   picture.
  func discard(_ numbers: [UInt64], withObjects: Bool) async throws -> RefusedCount {
    let objects = withObjects ? try await services.forwarder.discard(numbers) : 0
    let messages = try await services.messages.discard(numbers)
    return RefusedCount(objects: UInt64(objects), messages: UInt64(messages))
  }

  package func register(on router: inout Router) {
    router.unary(PacsGatewayMethods.gatewayStatus) { _, _ in self.status }
    router.unary(PacsGatewayMethods.retryRefused) { request, call in
      let count = self.retry(request.numbers, withObjects: call.caller?.role != .web)
      call.audit(detail: count.auditDetail)
      return count
    }
    router.unary(PacsGatewayMethods.discardRefused) { request, call in
      let count = try await self.discard(request.numbers, withObjects: call.caller?.role != .web)
      call.audit(detail: count.auditDetail)
      return count
    }
    router.streaming(PacsGatewayMethods.comparePacs) { try await self.mirrors.serve($0) }
    router.streaming(PacsGatewayMethods.sendInstance) { try await self.sendInstance($0) }
  }

  private func sendInstance(
    _ call: ServerCall<SendInstanceHeader, SendInstanceReply>
  ) async throws {
    let header = try await call.receiveMessage()
    call.context.audit(files: [header.fileID])
    let wrongSize = RPCError(.invalidArgument, "the file is not as long as announced")
    try await withPACS(header.pacs, call.context) { pacs in
      let draft = try await blocking { [context] in try Spool.Draft(in: context.spool) }
      defer { withExtendedLifetime(draft) {} }
      while let piece = try await call.receivePiece() {
        try await blocking { try draft.append(piece) }
        guard draft.sizeBytes <= header.fileBytes else { throw wrongSize }
      }
      guard draft.sizeBytes == header.fileBytes else { throw wrongSize }
      try await blocking { try draft.finish() }
      try await call.send(services.verifyingSender.send(draft.content, to: pacs))
    }
  }

  /// Runs the body with the PACS of this title, and converts its errors.
  private func withPACS(
    _ title: String, _ call: CallContext, _ body: (PACSPeer) async throws -> Void
  ) async throws {
    let remote = try await mirrors.remote(titled: title, for: call)
    do { try await body(remote.peer) } catch {
      if error is DicomError { throw RPCError(.invalidArgument, "\(error)") }
      if error is DiskError { throw RPCError(.unavailable, "spool: \(error)") }
      throw remote.describe(error)
    }
  }
}

extension RefusedCount {
  fileprivate var auditDetail: String {
    "\(objects) objects" + (messages > 0 ? ", \(messages) HL7 messages" : "")
  }
}

extension MessageStatus {
  fileprivate func collect(into page: inout MetricsPage) {
    for (name, help, value) in [
      ("sfmedir_hl7_connections", "Open HL7 connections.", UInt64(connections)),
      ("sfmedir_hl7_waiting_messages", "Messages not yet applied.", waitingCount),
      ("sfmedir_hl7_backlog_seconds", "Age of the oldest one.", oldestWaitingSeconds),
      ("sfmedir_hl7_refused_messages", "Messages that wait for a person.", refusedCount),
    ] { page.gauge(name, help, value) }
    for (name, help, value) in [
      ("sfmedir_hl7_received_total", "Messages spooled and acknowledged.", received),
      ("sfmedir_hl7_turned_away_total", "Messages not accepted.", turnedAway),
      ("sfmedir_hl7_applied_total", "Messages that the owner took.", applied),
      ("sfmedir_hl7_rejections_total", "Connections rejected.", rejectedConnections),
    ] { page.counter(name, help, value) }
    for one in unused {
      page.counter(
        "sfmedir_hl7_unused_total", "Messages of types that the archive does not use.",
        one.messages, [("type", one.messageType)])
    }
  }
}
