import Base
import ImagePipeline
import RPC
import SiteMessages

/// The way in which a call reads files.
package enum ReadUse: Sendable {
  /// A call that knows all changes from before its start. Calls with other uses may be 5 s behind.
  case exact
  case glance, viewer, export
  /// The daemon's own work, which fills the cache.
  case filling

  var readsAhead: Bool { self == .viewer || self == .export }
  var isViewed: Bool { self == .viewer || self == .glance }
}

/// The state of one call's reads, which all layers of the stack share.
///
/// From the bottom, the layers are ``SealedBatch`` (fetch), ``ObjectReader`` (verify and cache),
/// ``CaseAccess`` (gate) and ``OpenFrames`` (decode). Each calls only the one below it.
struct ReadSession: Sendable {
  let store: CaseStore
  let context: CallContext
  let purpose: Purpose
  /// The greatest age of the state from which any master may answer, or 0 if only the leader may.
  let maximumAgeMilliseconds: UInt64
  var use: ReadUse
  /// Whether the call also gets removed and replaced files, if a data set keeps them.
  let readsFrozen: Bool
  private let start = Instant.now
  let indexTime = Locked<Timestamp?>(nil)
  /// The cache's revision before the call has read any record.
  let firstRevision: UInt64
  /// The files whose contents the call has fetched last. Reading ahead leaves them to the call.
  let lastFetched = Locked<FetchClaims.Hold?>(nil)

  init(in store: CaseStore, _ context: CallContext, purpose: Purpose, _ terms: AccessTerms) {
    self.store = store
    self.context = context
    self.purpose = purpose
    maximumAgeMilliseconds = terms.maximumAgeMilliseconds
    use = terms.use
    readsFrozen = terms.readsFrozen
    firstRevision = store.cache.revision
  }

  var resources: UserResources { store.resources }

  /// Whether the cache has got all changes that the call must know.
  var isCoveredByFeed: Bool {
    let feed = resources.feed
    let oldest = Instant.now - MasterLink.silence
    return feed.covers(use != .exact && feed.isListening ? oldest : max(start, oldest))
  }

  /// The time of the index if the call goes on without the masters, and otherwise nil.
  var asOf: Timestamp? { indexTime.withLock { $0 } }
  var isOffline: Bool { asOf != nil }

  /// Throws if the call has gone on without the masters, because a stored case may then seem to be
  /// missing.
  func requireOnline() throws(RPCError) {
    if let asOf { throw ListSeriesReply(asOfMilliseconds: asOf.milliseconds).outage }
  }

  /// Returns the index during an outage. From then on the call sees only its own site. Throws
  /// `MastersUnreachable` if the index is too old.
  func offlineIndex() async throws -> IndexSnapshot {
    guard let snapshot = await store.index.ofLastDay(), let time = snapshot.asOf else {
      let cause = resources.link.outage?.message ?? "no leading master answers"
      throw RPCError(.mastersUnreachable, "\(cause); this daemon has no index of the last 24 hours")
    }
    let age = maximumAgeMilliseconds
    guard age == 0 || time + .milliseconds(age) >= Runtime.clock.wallTime() else {
      throw ListSeriesReply(asOfMilliseconds: time.milliseconds).outage
    }
    indexTime.withLock { $0 = time }
    return snapshot
  }
}
