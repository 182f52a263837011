import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// One attempt to store an object: the places of its shadows, and its two log commands.
struct UploadAttempt: Sendable {
  let record: ObjectRecord
  let upload: PendingUpload
  let sharing: Sharing
  let placements: [ShadowPlacement]
  let codec: ShadowCodec
  private let draft: CommitUpload
  private let macKey = SecretBytes(randomCount: ShadowCodec.macKeyBytes, entropy: Runtime.entropy)

  init(_ draft: CommitUpload, epoch: UInt32, on places: (sharing: Sharing, slaves: [String])) throws
  {
    let record = draft.record ?? ObjectRecord()
    let id = try RecordRules.objectID(record.objectID)
    self.draft = draft
    self.record = record
    upload = PendingUpload(objectID: id, epoch: epoch)
    sharing = places.sharing
    placements = zip(places.slaves, UInt32(1)...).map { node, index in
      let name = ShadowName(id: id, site: record.site, slave: node)
      return ShadowPlacement(index: index, slave: node, name: name.make())
    }
    let layout = try StripeLayout(of: record, threshold: places.sharing.threshold)
    codec = ShadowCodec(layout, objectID: id, epoch: epoch, macKey: macKey)
  }

  /// The command that commits the shadows' names. It precedes the first shadow, so that the sweep
  /// finds what was written before a crash.
  var begin: LogCommand.Command {
    .beginUpload(
      BeginUpload(
        objectID: record.objectID, epoch: upload.epoch, placements: placements, site: record.site,
        sealedBytes: record.sealedBytes, fileCount: record.fileCount,
        isRewrite: !draft.replaces.isEmpty))
  }

  /// Returns the command that commits the object.
  func commit(under ring: KeyRing) throws(RPCError) -> LogCommand.Command {
    guard let (version, key) = ring.current(.threshold) else {
      throw RPCError(.noKey, "this master has no threshold key")
    }
    var commit = draft
    commit.epoch = upload.epoch
    commit.placements = placements
    commit.encryptedThreshold =
      EncryptedThreshold(
        threshold: sharing.threshold, macKey: macKey, key: key, keyVersion: version,
        objectID: upload.objectID, epoch: upload.epoch, entropy: Runtime.entropy
      ).bytes
    commit.thresholdKeyVersion = version
    return .commitUpload(commit)
  }

  /// The size of all shadows.
  var shadowBytes: UInt64 { UInt64(codec.layout.bodyByteCount * placements.count) }
}
