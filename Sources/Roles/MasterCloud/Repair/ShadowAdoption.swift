import Base
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Finds the new places of shadows that moved after the copy from which the masters were restored.
///
/// Such a shadow is missing at its old place, and unknown to the state at its new one. Its tag
/// shows which shadow it is. Then only the log changes; no byte moves between slaves.
struct ShadowAdoption: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let keys: KeySource
  let bad: BadShadows
  let logger: Logger

  /// Bounds the shadows that are compared at once. After the next audit others follow.
  private static let maximumCandidates = 10_000
  private static let timeout = Duration.seconds(30)

  /// A shadow that is missing at its place.
  struct Candidate: Sendable {
    var header: ShadowHeader
    var tag: [UInt8]
    var tagKey: SecretBytes
    var place: ImageSharing.Place
  }

  /// Returns the missing shadows by the length of their bodies.
  func candidates() async throws -> [Int: [Candidate]] {
    var found: [Int: [Candidate]] = [:]
    var count = 0
    for (slave, names) in bad.all {
      for name in names where count < Self.maximumCandidates {
        guard let shadow = try await state.shadow(named: name, on: slave),
          let image = try await state.image(shadow.imageID),
          let placement = image.placements.first(where: { $0.index == shadow.index }),
          let (length, candidate) = try? await candidate(placement, of: image)
        else { continue }
        found[length, default: []].append(candidate)
        count += 1
      }
    }
    return found
  }

  private func candidate(
    _ placement: ShadowPlacement, of image: StoredImage
  ) async throws -> (bodyBytes: Int, Candidate) {
    let sharing = try await OpenedSharing(image, keys: keys)
    let secretBytes = Int(clamping: image.record.sealedBytes)
    let header = try ShadowHeader(
      format: sharing.scheme.format, index: Int(placement.index), epoch: image.epoch,
      imageID: sharing.id, secretByteCount: secretBytes)
    let bodyBytes = try sharing.scheme.bodyByteCount(
      secretByteCount: secretBytes, threshold: sharing.threshold)
    return (
      bodyBytes,
      Candidate(
        header: header, tag: placement.tag, tagKey: sharing.tags.key,
        place: ImageSharing.Place(
          index: placement.index, slave: placement.slave, name: placement.name))
    )
  }

  enum Outcome {
    case adopted
    /// The shadow is none of the candidates.
    case different
    /// The state refuses the place now, for example because the slave still has another shadow of
    /// the image.
    case refused
    /// The slave did not answer in time.
    case unread
  }

  /// Records the new place of an unknown shadow if it is one of the candidates.
  func adopt(
    _ unknown: UnknownShadows.Shadow, from candidates: [Int: [Candidate]]
  ) async -> Outcome {
    let match: Candidate?
    do { match = try await find(unknown, in: candidates) } catch {
      let code = RPCError(answering: error).code
      return code == .unavailable || code == .deadlineExceeded ? .unread : .different
    }
    guard let match else { return .different }
    do { try await record(match, unknown) } catch {
      logger.debug(
        "shadow not adopted yet", metadata: ["slave": "\(unknown.slave)", "reason": "\(error)"])
      return .refused
    }
    return .adopted
  }

  private func find(
    _ unknown: UnknownShadows.Shadow, in candidates: [Int: [Candidate]]
  ) async throws -> Candidate? {
    let call = try await slaves.channel(to: unknown.slave).open(
      SlaveCloudMethods.getShadow, CallOptions(timeout: Self.timeout))
    try await call.sendLast(GetShadowRequest(name: unknown.name))
    guard let header = try await call.receiveMessage(),
      let possible = candidates[Int(clamping: header.bodyBytes)]
    else { return nil }
    let body = try await call.receiveBulk(
      count: header.bodyBytes, maximum: Int(clamping: header.bodyBytes))
    return try await offload {
      possible.first {
        constantTimeEqual(Shadow(header: $0.header, body: body).tag($0.tagKey), $0.tag)
      }
    }
  }

  /// Uses one command: after a crash between the two commands of a usual move, the sweep would
  /// delete the shadow.
  private func record(_ match: Candidate, _ found: UnknownShadows.Shadow) async throws {
    let move = BeginMove(
      imageID: match.header.imageID.bytes, epoch: match.header.epoch, index: match.place.index,
      oldName: match.place.name, slave: found.slave, name: found.name, adopted: true)
    try await log.propose(.beginMove(move)).check()
    bad.forgive(match.place.name, on: match.place.slave)
    slaves.adopted(on: found.slave)
    logger.notice(
      "adopted a shadow that had moved",
      metadata: [
        "image": "\(match.header.imageID)", "shadow": "\(move.index)", "slave": "\(found.slave)",
      ])
  }
}

/// Shadows that audits found and the state does not name.
struct UnknownShadows {
  struct Shadow: Hashable, Sendable {
    var slave: String
    var name: [UInt8]
  }

  private var waiting: [Shadow] = []
  /// These are none of the shadows that were missing so far.
  private var compared: Set<Shadow> = []
  private var postponed: [(shadow: Shadow, until: UInt64)] = []
  private var badInsertions: UInt64 = 0

  var hasWaiting: Bool { !waiting.isEmpty }

  /// Replaces the shadows on a slave by those of its latest audit.
  mutating func replace(on slave: String, with names: [[UInt8]]) {
    let found = Set(names.map { Shadow(slave: slave, name: $0) })
    compared = compared.filter { $0.slave != slave || found.contains($0) }
    postponed.removeAll { $0.shadow.slave == slave && !found.contains($0.shadow) }
    waiting.removeAll { $0.slave == slave }
    waiting += found.subtracting(compared).subtracting(postponed.map { $0.shadow })
  }

  /// Compares all shadows again if others are missing now, and the postponed ones when it is time.
  mutating func update(badInsertions: UInt64, at now: UInt64) {
    if badInsertions != self.badInsertions {
      self.badInsertions = badInsertions
      waiting += compared
      compared = []
    }
    waiting += postponed.filter { $0.until <= now }.map { $0.shadow }
    postponed.removeAll { $0.until <= now }
  }

  mutating func next() -> Shadow? { waiting.popLast() }

  mutating func setCompared(_ shadow: Shadow) { compared.insert(shadow) }

  mutating func postpone(_ shadow: Shadow, until time: UInt64) {
    postponed.append((shadow, time))
  }

  mutating func postponeAll(on slave: String, until time: UInt64) {
    for shadow in waiting where shadow.slave == slave { postpone(shadow, until: time) }
    waiting.removeAll { $0.slave == slave }
  }
}
