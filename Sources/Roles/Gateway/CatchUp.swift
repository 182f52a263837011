import Base
import Dicom
import DicomNetwork
import Messages
import RPC

/// Finds the instances of one day in a PACS, and asks it to send the missing ones.
///
/// A PACS may truncate ("cut") any list, with or without a status that says so.
struct CatchUp {
  let context: GatewayContext
  let forwarder: Forwarder
  let pacs: PACSPeer
  let request: SyncDayRequest

  private struct Series {
    let study: String
    let uid: String
    /// The number of the series' instances, and the length at which the PACS cuts lists, if they
    /// are known.
    let count: Int?
    let limit: Int?
    /// The number of instances that have arrived during a failed attempt.
    var fetched: UInt32 = 0
  }

  private static let batch = 200
  private static let seriesAtOnce = 4
  private static let seriesInRound = 64
  private static let syntaxes = [Syntax(SOPClass.find), Syntax(SOPClass.move)]

  func run(_ report: (SyncedInstances) async throws -> Void) async throws {
    guard request.date.utf8.count == 8, UInt32(request.date) != nil else {
      throw RPCError(.invalidArgument, "the date must be YYYYMMDD")
    }

    var day = StudiesOfDay(date: request.date)
    try await context.call(pacs, proposing: Self.syntaxes) { try await day.find(over: $0) }
    if day.isCut {
      try await report(
        SyncedInstances(
          problem: "the PACS may have more studies than it lists; raise its limit for C-FIND",
          isCut: true))
    }
    var lanes = Self.seriesAtOnce
    var waiting: [Series] = []
    let barred = try await reportBarredStudies(of: day, report)
    for (study, match) in day.studies.sorted(by: { $0.key < $1.key }) where !barred.contains(study)
    {
      try await waitForSpool()
      try await context.call(pacs, proposing: Self.syntaxes) { peer in
        let keys = DataSet([
          .level: "SERIES", .studyUID: study, .seriesDescription: "", .relatedInstances: "",
        ])
        let list = try await Matches(of: .seriesUID, keys, over: peer)
        let isCut = list.isCut(of: match.integer(.relatedSeries), limit: day.limit)
        if isCut, try await !context.site.isRemoved(study: study, series: nil) {
          try await report(fetchAll(study, series: nil, listed: [], peer))
        }
        // Summary pictures are never stored, so they would be missing every time.
        for (uid, match) in list.found.sorted(by: { $0.key < $1.key })
        where match.string(.seriesDescription) != DataSet.answerDescription {
          waiting.append(
            Series(
              study: study, uid: uid, count: match.integer(.relatedInstances), limit: day.limit))
        }
      }
      if waiting.count >= Self.seriesInRound {
        try await fetch(exchange(&waiting, with: []), &lanes, report)
      }
    }
    try await fetch(waiting, &lanes, report)
  }

  /// Waits while more than half of the spool is used, so that new studies have room.
  private func waitForSpool() async throws {
    while !request.compare, context.spool.usedBytes > context.spool.quotaBytes / 2,
      !forwarder.isIdle
    {
      try await Runtime.clock.sleep(for: .seconds(1))
    }
  }

  /// Fetches each series over an association of its own.
  ///
  /// - Parameter lanes: the number of concurrent moves. It becomes 1 after a failure, because a
  ///   PACS may allow only one move.
  private func fetch(
    _ all: [Series], _ lanes: inout Int, _ report: (SyncedInstances) async throws -> Void
  ) async throws {
    var rest = all[...]
    var failed: [Series] = []
    if lanes > 1, all.count > 1 {
      try await withThrowingTaskGroup(of: (Series, [SyncedInstances]?).self) { group in
        var running = 0
        while true {
          while running < lanes, failed.isEmpty, let series = rest.popFirst() {
            running += 1
            group.addTask { (series, try? await fetch(series)) }
          }
          guard case (var series, let results)? = try await group.next() else { return }
          running -= 1
          guard let results, results.allSatisfy({ $0.problem.isEmpty || request.compare }) else {
            series.fetched = results?.reduce(0) { $0 + $1.fetched } ?? 0
            failed.append(series)
            continue
          }
          for result in results { try await report(result) }
        }
      }
    }
    if !failed.isEmpty { lanes = 1 }
    for series in failed + rest {
      try Task.checkCancellation()
      if series.fetched > 0 {
        try await report(
          SyncedInstances(studyUid: series.study, missing: series.fetched, fetched: series.fetched))
      }
      for result in try await fetch(series) { try await report(result) }
    }
  }

  private func fetch(_ series: Series) async throws -> [SyncedInstances] {
    try await waitForSpool()
    var results: [SyncedInstances] = []
    try await context.call(pacs, proposing: Self.syntaxes) { peer in
      try await fetch(series.study, series.uid, series.count, series.limit, peer) {
        results.append($0)
      }
    }
    return results
  }

  /// Lists the instances of one series, and moves the missing ones.
  ///
  /// - Parameter count: the number of the series' instances, if the PACS states it.
  private func fetch(
    _ study: String, _ series: String, _ count: Int?, _ limit: Int?, _ peer: Association,
    _ report: (SyncedInstances) async throws -> Void
  ) async throws {
    let keys = DataSet([.level: "IMAGE", .studyUID: study, .seriesUID: series])
    let list = try await Matches(of: .instanceUID, keys, over: peer)
    let instances = list.found.keys.sorted()
    if try await context.site.isRemoved(study: study, series: series) {
      return try await reportRemoved(instances, of: study, to: report)
    }
    // Without a stated number, any list may be cut. Moving a new series whole costs nothing more.
    var isNew = count == nil && !request.compare
    if isNew { isNew = try await missing(among: instances).count == instances.count }
    if isNew || list.isCut(of: count, limit: limit) {
      return try await report(fetchAll(study, series: series, listed: instances, peer))
    }
    for start in stride(from: 0, to: instances.count, by: Self.batch) {
      let some = Array(instances[start...].prefix(Self.batch))
      let (wanted, erased, removed) = try await absent(among: some)
      var result = SyncedInstances(
        studyUid: study, instances: UInt32(some.count), missing: UInt32(wanted.count),
        instanceUids: request.compare ? some : [], erased: erased, removed: removed)
      if !request.compare, !wanted.isEmpty {
        _ = try await move(wanted, study, series, peer, noting: &result)
        result.fetched = UInt32(wanted.count - (try await missing(among: wanted)).count)
      }
      try await report(result)
    }
  }

  /// Counts the instances of a series that a person has removed, also those that never arrived.
  private func reportRemoved(
    _ instances: [String], of study: String, to report: (SyncedInstances) async throws -> Void
  ) async throws {
    for start in stride(from: 0, to: instances.count, by: Self.batch) {
      let some = Array(instances[start...].prefix(Self.batch))
      let erased = try await absent(among: some).erased
      try await report(
        SyncedInstances(
          studyUid: study, instances: UInt32(some.count), instanceUids: request.compare ? some : [],
          erased: erased, removed: UInt32(some.count) - erased))
    }
  }

  /// Moves a whole study or series whose list is cut. Unlisted instances count as missing.
  private func fetchAll(_ study: String, series: String?, listed: [String], _ peer: Association)
    async throws -> SyncedInstances
  {
    let (wanted, erased, removed) = try await absent(among: listed)
    var result = SyncedInstances(
      studyUid: study, instances: UInt32(listed.count), missing: UInt32(wanted.count),
      erased: erased, removed: removed)
    guard !request.compare else {
      result.problem = "the PACS has cut a list of this study"
      result.isCut = true
      return result
    }
    let moved = try await move([], study, series, peer, noting: &result)
    let unlisted = series == nil ? 0 : UInt32(max(0, moved - listed.count))
    result.instances += unlisted
    result.missing += unlisted
    result.fetched = result.missing - UInt32(try await missing(among: wanted).count)
    result.isCut = !result.problem.isEmpty
    return result
  }

  /// Asks the PACS to send instances, and returns how many it has sent. A failure status becomes
  /// the problem of the result.
  private func move(
    _ instances: [String], _ study: String, _ series: String?, _ peer: Association,
    noting result: inout SyncedInstances
  ) async throws -> Int {
    do {
      return try await peer.move(
        instances, study: study, series: series, to: context.settings.title)
    } catch {
      guard case AssociationError.status(let status) = error, status != .unknownDestination
      else { throw error }
      result.problem = "\(error)"
      return 0
    }
  }

  private func missing(among instances: [String]) async throws -> [String] {
    try await absent(among: instances).missing
  }

  /// Returns the instances to fetch, and the numbers of those that are erased or removed.
  private func absent(among instances: [String]) async throws -> (
    missing: [String], erased: UInt32, removed: UInt32
  ) {
    // The spool comes first, because objects move from there to the masters.
    let rest = instances.filter { !forwarder.isSpooled($0) }
    let states = try await context.site.states(of: rest)
    let kept = rest.filter { states[$0]?.erased != true }
    let wanted = kept.filter { states[$0]?.removed != true }
    return (
      wanted.filter { states[$0]?.intact != true }, UInt32(rest.count - kept.count),
      UInt32(kept.count - wanted.count)
    )
  }
}

extension Association {
  /// The time limit of a C-MOVE. A PACS may read from slow storage, and need not report its
  /// progress.
  private static let moveTimeout = Duration.seconds(600)

  /// Sends a C-MOVE for the instances; for the series if there are none; or for the study if
  /// `series` is nil too. Returns the number of moved instances.
  @discardableResult
  func move(
    _ instances: [String], study: String, series: String?, to title: String, id: Int = 1
  ) async throws -> Int {
    var keys = DataSet([
      .level: series == nil ? "STUDY" : instances.isEmpty ? "SERIES" : "IMAGE", .studyUID: study,
    ])
    if let series { keys.set(.seriesUID, series) }
    if !instances.isEmpty { keys.set(.instanceUID, instances.joined(separator: "\\")) }
    let request = Command(.move, Syntax(SOPClass.move), id: id, [.moveDestination: title])
    return try await call(request, keys, within: Self.moveTimeout).fields
      .integer(.completedOperations) ?? 0
  }
}
