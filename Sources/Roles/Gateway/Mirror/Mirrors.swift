import Base
import Enrollment
import Messages
import Monitoring
import RPC
import SiteMessages

/// The gateway's comparisons with all its PACS: those that run by themselves, and those that people
/// ask for.
final class Mirrors: Sendable {
  let all: [PACSMirror]
  let requested: RequestedComparisons
  private let remotes: [RemotePACS]
  private let services: Services
  private let identity: Identity
  private let signer: Proof.Signer

  /// Reads the progress of the mirrors. Blocks on the disk.
  init(_ services: Services, identity: Identity, signer: @escaping Proof.Signer) {
    self.services = services
    self.identity = identity
    self.signer = signer
    requested = RequestedComparisons(services.context)
    remotes = services.context.settings.pacsPeers.map {
      RemotePACS($0, services.context, services.forwarder, services.arrivals)
    }
    all = remotes.compactMap { remote in
      remote.peer.mirror.hours.map { hours in
        PACSMirror(remote, hours: hours) {
          await services.rights(of: remote.peer.title).storeRefusal
        }
      }
    }
  }

  var statuses: [MirrorStatus] { all.map(\.status) }

  /// An entry for each PACS whose mirror is off.
  var unmirrored: [MirrorStatus] {
    remotes.map(\.peer).filter { $0.mirror.hours == nil }.map {
      MirrorStatus(pacs: $0.title, hours: $0.mirror.text)
    }
  }

  /// Throws if a mirror is behind.
  func checkLag() throws {
    guard let status = statuses.first(where: \.isBehind) else { return }
    throw RPCError(
      .unavailable,
      "\(status.pacs) was not compared for \(status.lagSeconds) s; see 'sfmedir admin pacs status'")
  }

  func collect(into page: inout MetricsPage) {
    let statuses = statuses
    let gauges: [(String, String, (MirrorStatus) -> UInt64)] = [
      ("sfmedir_mirror_behind", "Whether the lag is too long.", { $0.isBehind ? 1 : 0 }),
      ("sfmedir_mirror_lag_seconds", "Allowed time since the last comparison.", \.lagSeconds),
      ("sfmedir_mirror_waiting_studies", "Studies that were never compared.", \.waitingStudies),
      ("sfmedir_mirror_incomplete_days", "Days with a difference.", { UInt64($0.incompleteDays) }),
      ("sfmedir_mirror_missing_objects", "Objects that could not be copied.", \.missingObjects),
    ]
    for (name, help, value) in gauges {
      for status in statuses { page.gauge(name, help, value(status), [("pacs", status.pacs)]) }
    }
  }

  /// Returns the PACS of this title, or the first one. Throws if the gateway may not call it.
  func remote(titled title: String, for call: CallContext) async throws -> RemotePACS {
    guard let remote = remotes.first(where: { title.isEmpty || $0.peer.title == title }) else {
      throw RPCError(
        .pacsFailed, "the gateway has no such [[pacs]]; it has \(remotes.map(\.peer.title))")
    }
    call.audit(detail: remote.peer.title)
    if let exclusion = await services.rights(of: remote.peer.title).exclusion {
      throw RPCError(.pacsFailed, exclusion)
    }
    return remote
  }

  /// Answers `ComparePacs`.
  func serve(_ call: ServerCall<ComparePacsRequest, ComparePacsReply>) async throws {
    let request = try await call.receiveMessage()
    let person = call.context.identity.node
    var id = request.comparison
    if id == 0 {
      let remote = try await remote(titled: request.pacs, for: call.context)
      id = try await requested.begin(comparison(request, remote, for: person), for: person)
    }
    let seconds = request.seconds == 0 ? 1800 : min(request.seconds, 3000)
    try await requested.follow(id, as: person, for: .seconds(seconds)) { try await call.send($0) }
  }

  func comparison(_ request: ComparePacsRequest, _ remote: RemotePACS, for person: String)
    async throws -> PeriodComparison
  {
    guard [.fetch, .list, .proof].contains(request.kind) else {
      throw RPCError(.invalidArgument, "the kind of the comparison is unknown")
    }
    if request.kind == .fetch || request.comparesContents,
      let refusal = await services.rights(of: remote.peer.title).storeRefusal
    {
      let advice = request.kind == .proof ? "; without its files, only --quick is possible" : ""
      throw RPCError(.pacsFailed, refusal + advice)
    }
    let proof =
      request.kind == .proof
      ? Proof(request, of: remote.peer, by: identity, for: person, signer: signer) : nil
    return try PeriodComparison(request, remote, proof: proof)
  }
}
