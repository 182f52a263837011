import Base
import Enrollment
import Keys
import Messages
import RPC

/// Fetches the root from the key control entity. A master cannot open it.
final class RootSource: Sendable {
  private let keyControl: Channel
  private let primary: Channel
  private let keys: KeySource
  private let bulletin: Locked<Bulletin?>
  private let fetched = Locked<SealedBlock?>(nil)
  private let digest = Locked<(ring: KeyRing, value: [UInt8])?>(nil)

  init?(
    _ keyControl: Channel?, _ dialer: Dialer, cluster: String, keys: KeySource,
    bulletin: Locked<Bulletin?>
  ) {
    guard let keyControl else { return nil }
    self.keyControl = keyControl
    primary = dialer.channel(
      expecting: PeerExpectation(cluster: cluster, role: .keyControl), returnsToFirst: true
    ) {
      bulletin.withLock { Array($0?.daemons(.keyControl).prefix(1) ?? []) }
    }
    self.keys = keys
    self.bulletin = bulletin
  }

  /// The digest of a root with all keys under which this master accepts data.
  var neededDigest: [UInt8] {
    let ring = keys.ring
    return digest.withLock { known in
      if let known, known.ring === ring { return known.value }
      let value = (ring.inventory?.keys ?? []).rootDigest
      known = (ring, value)
      return value
    }
  }

  /// The last fetched root, or nil unless it has all keys under which this master accepts data.
  var latest: SealedBlock? {
    fetched.withLock { $0 }.flatMap { $0.name.digest == neededDigest ? $0 : nil }
  }

  /// Whether the key control entity has a root that this master lacks.
  var isBehind: Bool {
    latest.map { $0.name.sequence < bulletin.withLock { $0?.rootSerial ?? 0 } } ?? true
  }

  /// Whether these keys from a slave's journal include a root with all keys that this master needs.
  func isAmong(_ listed: some Sequence<[UInt8]>) -> Bool {
    let needed = neededDigest
    return listed.contains { BlockName($0).map { $0.isRoot && $0.digest == needed } == true }
  }

  @discardableResult
  func fetch() async throws -> SealedBlock { try await fetch(from: keyControl) }

  var hasStandby: Bool { bulletin.withLock { $0?.daemons(.keyControl).count ?? 0 } > 1 }

  /// Fetches the root only from the primary that the last bulletin names, because a standby may lag
  /// behind the slaves.
  ///
  /// - Parameter inventory: the keys in the masters' log. A former primary that has not heard of
  ///   the promotion lacks the latest of them, and then says so.
  func fetchFromPrimary(knowing inventory: SignedInventory?) async throws -> SealedBlock {
    guard let known = bulletin.withLock({ $0 }) else {
      throw RPCError(.keyControlUnreachable, "the primary key control entity is not known yet")
    }
    if hasStandby { try await keys.refresh(inventory: inventory) }
    let root = try await fetch(from: hasStandby ? primary : keyControl)
    guard root.name.sequence >= known.rootSerial else {
      throw RPCError(.keysNotFresh, "the root is older than the last bulletin")
    }
    return root
  }

  private func fetch(from channel: Channel) async throws -> SealedBlock {
    let root: SealedBlock
    do throws(RPCError) {
      let call = try await channel.open(
        KeyControlMethods.fetchRoot, CallOptions(timeout: .seconds(5)))
      try await call.sendLast(Empty())
      root = try await SealedBlock(from: call)
    } catch {
      throw RPCError(
        .keyControlUnreachable, "the key control entity gives no root: \(error.message)")
    }
    if root.name.digest != neededDigest { try await keys.refresh() }
    guard root.name.isRoot, root.name.digest == neededDigest else {
      throw RPCError(.keysNotFresh, "the root has other keys than this master knows")
    }
    fetched.withLock { $0 = root }
    return root
  }
}
