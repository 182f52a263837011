import Base
import Enrollment
import Keys
import Messages
import RPC

/// The root: the key store under the recovery key (docs/formats/journal.md#the-root).
extension KeyStoreContents {
  static let rootKey = KeyID(.root, 1)

  mutating func use(_ key: RecoveryKey, at now: Timestamp) {
    secrets[Self.rootKey] = key.rootKey.secret
    advanceRoot(at: now)
  }

  /// Gives the root a new serial number. The number starts from the date, which keeps the order of
  /// roots even if an older copy of the store has made one.
  mutating func advanceRoot(at now: Timestamp) {
    state.rootSerial = min(max(now.milliseconds, state.rootSerial + 1), BlockName.sequenceLimit - 1)
  }

  /// Lets the key store and the root state the format of the cluster's level. The format never
  /// falls, and a stolen leader cannot raise it beyond what this version reads.
  mutating func follow(level: UInt32) {
    state.format = max(
      state.format, ClusterLevel.statedFormat(at: min(level, ClusterLevel.highest)))
  }

  /// Whether the change since `old` must reach the slaves in a new root. Renewed certificates and
  /// open decisions need none. Nor does each step of each order of a long list, because slaves keep
  /// replaced roots, and a restored key store only repeats the step.
  func needsRoot(after old: KeyStoreContents) -> Bool {
    func lasting(_ all: KeyStoreState) -> KeyStoreState {
      KeyStoreState(
        authorities: all.authorities, keys: all.keys, grants: all.grants,
        members: all.members.map { MemberRecord(keyDigest: $0.keyDigest, address: $0.address) },
        revocations: all.revocations, voters: all.voters,
        erasures: all.erasures.map { $0.isEarlierPart ? Erasure() : $0 },
        officersNeeded: all.officersNeeded, certificateDays: all.certificateDays,
        codeSpaces: all.codeSpaces, format: all.format)
    }
    return secrets != old.secrets || lasting(state) != lasting(old.state)
  }

  func root() throws -> SealedBlock {
    guard let secret = secrets[Self.rootKey] else {
      throw RPCError(.noKey, "the key store has no recovery key; run 'sfmedir-kce reseal --sheet'")
    }
    let key = SealKey(secret: secret)
    var shared = self
    shared.state.isStandby = false
    return SealedBlock(
      name: rootName(key),
      bytes: KeyStoreFormat.seal(shared, sealKey: key, entropy: Runtime.entropy))
  }

  /// Decrypts a root. Returns nil if it was altered or renamed, or belongs to another recovery key.
  init?(root: SealedBlock, key: RecoveryKey) { self.init(root: root, sealedWith: key.rootKey) }

  init?(root: SealedBlock, sealedWith key: SealKey) {
    guard let contents = try? KeyStoreFormat.open(root.bytes, sealKey: key, path: "root"),
      contents.rootName(key) == root.name
    else { return nil }
    self = contents
  }

  private func rootName(_ key: SealKey) -> BlockName {
    let retired = state.keys.filter { $0.state == .retired }.flatMap(\.fingerprint)
    return BlockName(
      isRoot: true, generation: UInt32(bigEndian: sha256(key.identifier + retired), at: 0) ?? 0,
      sequence: state.rootSerial, digest: state.keys.rootDigest)
  }
}
