import ImagePipeline
import Logging
import PictureReading
import RPC
import Words

/// What all calls and jobs of a user's daemon share.
///
/// Invariant: a member that features can see reveals nothing about a case.
package final class UserResources: Sendable {
  package let identity: Identity
  package let models: ModelSet
  package let wordLists: WordLists
  package let readers: ReaderPool
  package let limits: ImageUserLimits
  package let logger: Logger
  package let link = MasterLink()
  /// Limits the files of all calls in memory.
  package let filesInMemory: AdmissionGate
  /// Limits the decompressed pixels of DICOM files.
  package let conversions = AdmissionGate(
    name: "conversions", places: 16, bytes: 768 << 20, queueLimit: 256)

  let master: ServiceClient
  let reads: MasterReads
  let feed: ChangeFeed
  /// Keeps the lists of objects from filling the connection to the leader.
  let listings = AdmissionGate(name: "lists of objects", places: 32, bytes: 1, queueLimit: 8192)
  let alarms: RecordAlarms
  let damage: DamageAlarm
  let accessReporter: CacheAccessReporter
  /// Knows which pictures show text or a face.
  let pixelChecks: PixelCheckSource

  init(_ setup: UserCore.Setup) {
    identity = setup.identity
    models = setup.models
    wordLists = setup.wordLists
    readers = setup.readers
    limits = setup.limits
    logger = setup.logger
    filesInMemory = AdmissionGate(
      name: "files in memory", places: limits.queueLimit, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    master = setup.leader
    reads = MasterReads(leader: master, any: setup.anyMaster, link: link)
    feed = ChangeFeed(leader: master, any: setup.anyMaster)
    alarms = RecordAlarms(audit: setup.audit)
    damage = DamageAlarm(audit: setup.audit)
    accessReporter = CacheAccessReporter(path: setup.stateDirectory + "/unreported")
    pixelChecks = PixelCheckSource(site: identity.site, keys: setup.keys, master: master)
  }

  package var site: String { identity.site }
}
