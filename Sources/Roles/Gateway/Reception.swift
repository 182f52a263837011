import Base
import DicomNetwork
import RPC

/// Listens for DICOM connections, and admits the callers of the allow-list.
///
/// A connection counts against the limit of associations only after its admission. Until then it
/// must make room for newer ones, so silent connections cannot block other callers.
final class Reception: Sendable {
  private let services: Services
  private let ports = Locked<[ListeningPort]>([])
  /// Connections that are not admitted, oldest first.
  private let unadmitted = Locked<[(association: Association, host: String)]>([])

  private static let requestTimeout = Duration.seconds(10)

  private var context: GatewayContext { services.context }
  /// The ports in use. The port with TLS is the last.
  var portNumbers: [UInt16] { ports.withLock { $0.map(\.number) } }

  /// Opens the ports. The lookup of host names may block.
  init(_ services: Services) throws {
    self.services = services
    let settings = context.settings
    for (address, tls) in [(settings.listen, nil), (settings.tls?.listen, context.tls?.server)] {
      guard let address else { continue }
      let port = try ListeningPort("DICOM", at: address, context) { self.admit($0, tls) }
      ports.withLock { $0.append(port) }
    }
  }

  func start() { for port in ports.withLock({ $0 }) { port.start() } }

  func close() { for port in ports.withLock({ exchange(&$0, with: []) }) { port.close() } }

  private func admit(_ socket: AcceptedSocket, _ tls: TLSContext?) {
    let host = Address(socket.peerName)?.host ?? ""
    guard let transport = socket.transport(on: context.loop, tls: tls) else { return }
    ListeningPort.surplus(among: unadmitted.withLock { $0 }, host: { $0.host })?.association.drop()
    let association = Association(transport, timeout: context.settings.timeout)
    // All unlisted hosts count as one.
    unadmitted.withLock { $0.append((association, context.settings.lists(host: host) ? host : "")) }
    let id = ObjectIdentifier(association)
    transport.onOver = { [self] in forget(id) }
    if transport.owner == nil { forget(id) }
    if context.spawn({ await self.serve(association, host) }) == nil { association.drop() }
  }

  private func forget(_ id: ObjectIdentifier) {
    unadmitted.withLock { $0.removeAll { ObjectIdentifier($0.association) == id } }
  }

  private func serve(_ association: Association, _ host: String) async {
    defer { association.abort() }
    let request: Negotiation
    do { request = try await association.receiveRequest(within: Self.requestTimeout) } catch {
      context.warn(
        "connection ended before its request", ["from": "\(host)", "reason": "\(error)"])
      return
    }
    let calling = request.callingTitle
    let called = request.calledTitle
    let caller = "from \(calling) at \(host) to \(called)"
    if let (rejection, advice) = await refusal(of: request, host, association) ?? takePlace() {
      context.counters.withLock { $0.rejectedAssociations += 1 }
      let isLogged = context.warn(
        "association rejected",
        ["title": "\(calling)", "from": "\(host)", "called": "\(called)", "advice": "\(advice)"])
      await association.reject(rejection)
      if isLogged { await context.record("rejected association", caller) }
      return
    }
    forget(ObjectIdentifier(association))
    let provider = await provider(for: request, host)
    let rights =
      if let provider {
        PeerRights(of: calling, context.settings, membership: provider.connections.membership)
      } else {
        await services.rights(of: calling)
      }
    let objects = await Session(
      services: services, association: association, request: request, host: host,
      provider: provider, rights: rights
    ).run()
    context.associations.withLock { $0 -= 1 }
    if objects > 0 { await context.record("received objects", "\(objects) \(caller)") }
  }

  /// Returns the provider of Query/Retrieve, or nil unless the peer asks for that service and has
  /// the right to read.
  private func provider(for request: Negotiation, _ host: String) async -> QueryProvider? {
    guard let readers = services.readers, request.calledTitle == context.settings.title,
      request.proposedClasses.contains(where: { QueryModel($0) != nil })
    else { return nil }
    let title = request.callingTitle
    do {
      // No other entry admits the title of a PACS, not even that for all titles.
      guard let peer = context.settings.pacs(titled: title) else {
        throw RPCError(.permissionDenied, "it needs a [[pacs]] of its own in pacs.toml")
      }
      try peer.requireProtectedLink(at: host)
      return QueryProvider(
        services: services, connections: try await readers.open(title), negotiation: request,
        host: host)
    } catch {
      if context.warn(
        "the peer may not find or fetch", ["title": "\(title)", "reason": "\(error)"])
      {
        await context.record(
          "refused reading", "by \(title) at \(host)", outcome: .permissionDenied)
      }
      return nil
    }
  }

  private func takePlace() -> (Rejection, advice: String)? {
    context.associations.withLock {
      guard $0 < context.settings.maximumAssociations else {
        return (.tryLater, "if this is frequent, raise maximum_associations in pacs.toml")
      }
      $0 += 1
      return nil
    }
  }

  private func refusal(
    of request: Negotiation, _ host: String, _ association: Association
  ) async -> (Rejection, advice: String)? {
    let settings = context.settings
    let title = request.callingTitle
    guard Negotiation.isTitle(title) else { return (.unknownCaller, "it needs a valid title") }
    let entries = settings.callers(titled: title)
    var advice =
      entries.contains { $0.title == title }
      ? "to allow it, add '\(host)' to 'from' of its entry in pacs.toml"
      : "to allow it, add to pacs.toml: [[senders]] title = '\(title)' from = ['\(host)']"
    for entry in entries where entry.mayCall(from: host) {
      if let name = entry.tlsName, await !association.peerHasName(name) {
        advice = "it must use TLS with a certificate for \(name), its tls_name in pacs.toml"
        continue
      }
      switch request.calledTitle {
      case settings.title: return nil
      case settings.similarTitle where settings.purpose != nil: return nil
      case settings.similarTitle:
        return (.unknownCalledTitle, "to turn this title on, set 'purpose' in pacs.toml")
      default: return (.unknownCalledTitle, "it must call the title \(settings.title)")
      }
    }
    return (.unknownCaller, advice)
  }
}
