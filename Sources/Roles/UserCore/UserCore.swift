import Base
import Catalogue
import ImagePipeline
import Jobs
import Keys
import Logging
import PictureReading
import RPC
import SiteRules
import Words

/// The keys, indexes and caches of a user's daemon.
///
/// Only the daemon's wiring holds the core. A feature gets a ``CaseAccess`` for each call and a
/// ``SiteAccess`` for its jobs, and has no other way to a case.
package final class UserCore: Sendable {
  /// The parts from which a core is made.
  package struct Setup: Sendable {
    let identity: Identity
    let certificateExpiresAt: @Sendable () -> Timestamp
    let models: ModelSet
    let readers: ReaderPool
    let keys: KeySource
    let leader: ServiceClient
    let stateDirectory: String
    let logger: Logger
    /// The client that asks any master while no leader answers.
    package var anyMaster: ServiceClient?
    package var limits = ImageUserLimits()
    /// The folder that keeps the sealed index over restarts, or nil to keep it only in memory.
    package var indexPath: String?
    /// The database that replaces that folder.
    package var database: IndexDatabase?
    package var wordLists = WordLists.builtIn
    package var keyControl: Channel?
    package var audit: (any AuditTrail)?

    package init(
      identity: Identity, certificateExpiresAt: @escaping @Sendable () -> Timestamp,
      models: ModelSet, readers: ReaderPool, keys: KeySource, leader: ServiceClient,
      stateDirectory: String, logger: Logger
    ) {
      self.identity = identity
      self.certificateExpiresAt = certificateExpiresAt
      self.models = models
      self.readers = readers
      self.keys = keys
      self.leader = leader
      self.stateDirectory = stateDirectory
      self.logger = logger
    }
  }

  package let resources: UserResources
  /// The rows of the readers' lists, for the feature that owns them.
  package let listRows: ValueRows
  /// The rows of the site's settings, for the features that own some.
  package let settingRows: ValueRows

  let originals: CaseStore
  let pseudonymised: PseudonymisedStore
  let rows: SiteRows
  let queries: KeptQueries
  let approvals: ApprovedDiagnoses
  let opener: ObjectOpener
  let readAhead = ReadAhead()
  let growth = Growth()
  let status: NodeStatus
  let keyControl: Channel?
  /// Reports that the indexes have followed the change feed.
  let indexUpdates = JobEvents<Void>()

  /// Opens the cache and the kept queries in the state folder. Blocks on the disk.
  package init(_ setup: Setup) throws {
    let resources = UserResources(setup)
    let site = resources.site
    self.resources = resources
    rows = SiteRows(site: site, keys: setup.keys, master: setup.leader)
    listRows = ValueRows(kind: .list, rows: rows, resources: resources)
    settingRows = ValueRows(kind: .setting, rows: rows, resources: resources)
    queries = try KeptQueries(stateDirectory: setup.stateDirectory, keys: setup.keys)
    approvals = ApprovedDiagnoses(rows)
    opener = ObjectOpener(
      site: site, keys: setup.keys, master: setup.leader, damage: resources.damage)
    status = NodeStatus(
      identity: setup.identity, certificateExpiresAt: setup.certificateExpiresAt,
      models: setup.models, keys: setup.keys, master: setup.leader)
    keyControl = setup.keyControl
    originals = CaseStore(
      resources, keys: setup.keys,
      folder: CacheFolder(
        path: setup.stateDirectory + "/cache", capacityBytes: setup.limits.cacheBytes),
      indexPath: setup.indexPath, database: setup.database, opener: opener,
      reports: LongReportSource(site: site, rows: rows))
    pseudonymised = PseudonymisedStore(
      besides: originals, indexPath: setup.indexPath, database: setup.database)
  }

  /// Returns the rows of these types, for the feature that owns them.
  package func rows(ofTypes types: [RowType]) -> TypedRows { TypedRows(rows, types: types) }

  /// Returns when the feed has reported all changes from before this call.
  package func readChanges() async throws {
    try await resources.feed.ask(CallOptions(timeout: .seconds(30)))
  }

  /// The access of the daemon's own work to the original cases.
  var site: SiteAccess { SiteAccess(core: self, store: originals) }
}
