import Base
import Keys
import Logging
import MasterState
import Messages
import RPC

/// Operators' calls: status, endangered objects, quotas.
struct OperatorCalls: Sendable {
  let node: String
  let configuration: MasterConfiguration
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let journal: JournalKeeper
  let keys: KeySource
  let survey: RepairSurvey
  let toleranceSurvey: ToleranceSurvey
  let forecast: Forecast
  let repair: ClusterRepair
  let logger: Logger
  let poller: SlavePoller

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.clusterStatus) { _, context in
      try await status(for: context.identity.site)
    }
    router.unary(MasterCloudMethods.listEndangered) { request, _ in
      try await listEndangered(request)
    }
    router.unary(MasterCloudMethods.setQuota) { request, _ in try await setQuota(request) }
    router.unary(MasterCloudMethods.listSites) { _, _ in
      try await log.readBarrier()
      // The version must not be newer than the quotas.
      let version = try await state.read { try $0.siteTable.quotaVersion() }
      let sites = try await state.read { try $0.siteTable.sitesInUse() }
      return ListSitesReply(sites: sites, quotaVersion: version)
    }
  }

  private func status(for site: String) async throws -> ClusterStatusReply {
    // If the log of this master has failed, the caller must learn that and nothing else.
    try await log.readBarrier()
    // Poll again: the last poll may be too old for a person who is waiting for a change.
    try await poller.poll(timeout: .seconds(1), sendsMark: false)
    let counts = try await state.counts()
    var reply = ClusterStatusReply(
      node: node, files: counts.files, fileBytes: counts.fileBytes, shadows: counts.shadows,
      pendingUploads: counts.pendingUploads, pendingDeletions: counts.pendingDeletions,
      appliedIndex: try await state.appliedIndex(), level: try await state.level(),
      removedFiles: counts.removedFiles, patients: counts.patients, studies: counts.studies,
      series: counts.series)
    var onSlaves: [String: (placed: Int, garbage: Int)] = [:]
    for (slave, decision) in try await state.decisions() where decision.condition != .active {
      onSlaves[slave] = (
        try await state.shadowCount(on: slave), try await state.garbageCount(on: slave)
      )
    }
    reply.slaves = slaves.summary(onSlaves)
    try await forecast.complete(&reply)
    let missing = try await state.read { [keys] in try $0.keyTable.missing(in: keys.ring) }
    reply.missingKeys = Array(missing.prefix(100))
    var progress = repair.progress.status
    progress.off = !configuration.repair.isOn
    reply.repair = progress
    let policy = configuration.placement
    reply.toleratedSlaves = UInt32(clamping: toleranceSurvey.tolerance)
    let snapshots = slaves.snapshots()
    do throws(RPCError) {
      _ = try policy.placesForNewObject(on: snapshots, entropy: Runtime.entropy)
    } catch { reply.placementProblem = policy.explain(error, on: snapshots) }
    reply.journal = try await journal.status()
    reply.ownSite = try await state.read { try $0.siteTable.sites(named: site).first }
    return reply
  }

  private func setQuota(_ request: SetQuotaRequest) async throws -> Empty {
    guard Identity.isName(request.site) else {
      throw RPCError(
        .invalidArgument, "the name of a site has 1 to 63 characters of a-z, 0-9 and hyphen")
    }
    guard max(request.maximumBytes, request.maximumFiles) <= UInt64(Int64.max) else {
      throw RPCError(
        .invalidArgument,
        "a quota of \(request.maximumBytes) bytes and \(request.maximumFiles) files is too large")
    }
    let quota = SetQuota(
      site: request.site, maximumBytes: request.maximumBytes,
      maximumFiles: request.maximumFiles, knownVersion: request.knownVersion)
    try await log.propose(.setQuota(quota)).check()
    return Empty()
  }

  // MARK: Endangered objects

  private static let checkedAtOnce = 500
  /// The largest number of objects that are checked for one reply.
  private static let checkedForReply = 20_000
  /// The number of ids of lost files after which a reply ends, so that it fits a message.
  private static let namedInReply = 10_000

  private func listEndangered(_ request: ListEndangeredRequest) async throws -> ListEndangeredReply
  {
    try await log.readBarrier()
    let limit = CallLimits.pageLimit(request.limit)
    var reply = ListEndangeredReply(more: true, scannedThrough: request.after)
    var checked = 0
    var named = 0
    while checked < Self.checkedForReply {
      let ids = try await state.objectIDs(
        after: ObjectID(reply.scannedThrough), limit: Self.checkedAtOnce)
      if ids.isEmpty {
        reply.more = false
        break
      }
      for sharing in try await state.sharings(of: ids) {
        checked += 1
        reply.scannedThrough = sharing.objectID.bytes
        guard var object = await endangered(sharing, lostOnly: request.lostOnly) else { continue }
        object.files = UInt32(sharing.keptFiles)
        object.seriesID =
          try await state.read { try $0.objectTable.entry(sharing.objectID)?.series }?.bytes ?? []
        reply.objects.append(object)
        named += object.lostFileIDs.count
        if reply.objects.count == limit || named >= Self.namedInReply { return reply }
      }
      reply.scannedThrough = ids[ids.count - 1].bytes
    }
    return reply
  }

  /// Describes an object that lacks shadows or has some on a draining slave. Returns nil for other
  /// objects, and with `lostOnly` for all whose files can still be read.
  private func endangered(_ sharing: ObjectSharing, lostOnly: Bool) async -> EndangeredObject? {
    var object = EndangeredObject(
      objectID: sharing.objectID.bytes, site: sharing.site, shadows: UInt32(sharing.places.count))
    do {
      let (health, _) = try await survey.check(sharing, examining: true)
      guard !health.isWhole, health.isLost || !lostOnly else { return nil }
      object.good = UInt32(health.good)
      object.lossesSurvived = UInt32(max(0, health.margin))
      object.missing = UInt32(max(0, -health.margin))
      object.lostFileIDs = health.lostFiles
    } catch {
      if lostOnly, sharing.visibleFiles == 0 { return nil }
      object.problem = RPCError(answering: error).message
    }
    return object
  }
}
