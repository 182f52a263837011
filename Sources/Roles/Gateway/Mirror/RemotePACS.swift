import Base
import Dicom
import DicomNetwork
import Messages
import RPC

/// What all comparisons with one PACS share: the rate, and what earlier attempts have shown.
///
/// It keeps hashes and no UIDs, and only in memory.
final class RemotePACS: Sendable {
  /// Why an object that was asked for is not in the archive.
  struct Failure {
    let cause: Difference.Cause
    let text: String
    var count = 1
    var time = Instant.now
  }

  /// The conclusions that spare a PACS useless moves.
  struct Memory {
    /// The failures by the hash of the instance's UID.
    var failures: [Int: Failure] = [:]
    /// The listings that the PACS's own files contradict, or whose moves have added nothing.
    var settled: Set<Int> = []
    /// The suspect lists and counts that a move of their whole series or study has confirmed.
    var confirmed: Set<Int> = []
    /// The studies of which the archive has had more files than the PACS states.
    var shrunk: Set<Int> = []
  }

  let context: GatewayContext
  let forwarder: Forwarder
  let arrivals: Arrivals
  let peer: PACSPeer
  let memory = Locked(Memory())
  /// The number of joint listings in a row that have not agreed with the stated numbers.
  let jointFailures = Locked(0)
  /// The calling titles under which the PACS sends what it is asked for.
  let senders = Locked<Set<String>>([])
  /// The time until which one batch runs at once, because the PACS has refused more.
  let serialUntil = Locked(Instant.now)
  /// The time until which the PACS is not asked for all studies, because it has needed too long.
  let slowUntil = Locked(Instant.now)
  /// The bytes that have arrived, and the time from which the rate allows more.
  private let traffic = Locked((bytes: UInt64(0), freeAt: Instant.now))

  private static let memorySize = 500_000

  init(_ peer: PACSPeer, _ context: GatewayContext, _ forwarder: Forwarder, _ arrivals: Arrivals) {
    self.peer = peer
    self.context = context
    self.forwarder = forwarder
    self.arrivals = arrivals
  }

  var receivedBytes: UInt64 { traffic.withLock { $0.bytes } }

  func count(receivedBytes bytes: UInt64) {
    let rate = peer.mirror.bytesPerSecond
    traffic.withLock {
      $0.bytes += bytes
      if let rate { $0.freeAt = max($0.freeAt, .now) + .seconds(Double(bytes) / Double(rate)) }
    }
  }

  /// How long the next object must wait, or nil if it need not. Fetching leaves half of the spool
  /// to new studies.
  var pause: Duration? {
    let ofRate = traffic.withLock { $0.freeAt } - Instant.now
    if ofRate > .zero { return ofRate }
    let isFull = context.spool.usedBytes > context.spool.quotaBytes / 2 && !forwarder.isIdle
    return isFull ? .milliseconds(200) : nil
  }

  /// Whether the last copy of an instance is still in the spool, or the owner has dropped it.
  func isUnkept(_ instanceUID: String) -> Bool {
    forwarder.isSpooled(instanceUID)
      || senders.withLock { $0 }.contains { context.unkept.has(instanceUID, from: $0) }
  }

  func remember(_ change: (inout Memory) -> Void) {
    memory.withLock {
      if $0.failures.count > Self.memorySize { $0.failures = [:] }
      // A PACS that takes values from its RIS contradicts each of its series.
      if $0.settled.count > 8 * Self.memorySize { $0.settled = [] }
      if $0.shrunk.count > Self.memorySize { $0.shrunk = [] }
      if $0.confirmed.count > Self.memorySize { $0.confirmed = [] }
      change(&$0)
    }
  }

  /// Whether the PACS has taken a request, and has not answered it properly.
  static func isFaultOfAnswer(_ error: any Error) -> Bool {
    error is AssociationError || error is DicomError || (error as? RPCError)?.code == .aborted
  }

  /// Converts an error of a request to this PACS. UNAVAILABLE and FAILED_PRECONDITION mean that
  /// other requests would fail too.
  func describe(_ error: any Error) -> any Error {
    let cause = (error as? PACSLink.Unreachable)?.cause ?? error
    let text = "\(peer.title) at \(peer.address): \(cause)"
    return switch cause as? AssociationError {
    case .status(.unknownDestination):
      RPCError(.pacsFailed, "\(text); add the destination \(context.settings.title) there")
    case .status, .unsupported: RPCError(.aborted, text, reason: .pacsFailed)
    case .timeout:
      RPCError(
        .unavailable, "\(text); if the PACS is only slow, raise timeout_seconds in pacs.toml",
        reason: .pacsFailed)
    case .some: RPCError(.unavailable, text, reason: .pacsFailed)
    case nil: cause
    }
  }
}
