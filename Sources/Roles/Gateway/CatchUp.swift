import Dicom
import DicomNetwork
import Messages
import RPC

/// Finds the instances of one day in a PACS, and asks it to send the missing ones.
struct CatchUp {
  let context: GatewayContext
  let forwarder: Forwarder
  let archive: Archive
  let request: SyncDayRequest

  private static let batch = 200
  private static let maximumMatches = 100_000

  func run(_ report: (SyncedInstances) async throws -> Void) async throws {
    guard request.date.utf8.count == 8, UInt32(request.date) != nil else {
      throw RPCError(.invalidArgument, "the date must be YYYYMMDD")
    }
    let syntaxes = [Syntax(SOPClass.find), Syntax(SOPClass.move)]
    let studies = try await context.call(archive, proposing: syntaxes) {
      try await find(.studyUID, [.level: "STUDY", .studyDate: request.date], $0)
    }
    for study in studies {
      // Leave half of the spool to new studies.
      while !request.compare, context.spool.usedBytes > context.spool.quotaBytes / 2,
        !forwarder.isIdle
      {
        try await Task.sleep(for: .seconds(1))
      }
      try await context.call(archive, proposing: syntaxes) { association in
        for series in try await find(
          .seriesUID, [.level: "SERIES", .studyUID: study, .seriesDescription: ""], association)
        {
          let instances = try await find(
            .instanceUID, [.level: "IMAGE", .studyUID: study, .seriesUID: series], association)
          for start in stride(from: 0, to: instances.count, by: Self.batch) {
            let some = Array(instances[start...].prefix(Self.batch))
            try await report(fetch(some, study: study, series: series, association))
          }
        }
      }
    }
  }

  private func find(
    _ tag: DicomTag, _ keys: KeyValuePairs<DicomTag, String>, _ association: Association
  ) async throws -> [String] {
    var (query, found) = (DataSet(keys), Set<String>())
    query.set(tag, "")
    try await association.call(Command(.find, Syntax(SOPClass.find)), query) { match in
      guard found.count < Self.maximumMatches else {
        throw AssociationError.violation("more than \(Self.maximumMatches) matches")
      }
      // Answers are never stored, so they would be missing every time.
      guard let uid = match.string(tag), DicomUID.isUsable(uid),
        match.string(.seriesDescription) != DataSet.answerDescription
      else { return }
      found.insert(uid)
    }
    return found.sorted()
  }

  private func fetch(
    _ instances: [String], study: String, series: String, _ association: Association
  ) async throws -> SyncedInstances {
    let wanted = try await missing(among: instances)
    var result = SyncedInstances(
      studyUid: study, instances: UInt32(instances.count), missing: UInt32(wanted.count),
      instanceUids: request.compare ? instances : [])
    if request.compare || wanted.isEmpty { return result }
    do {
      try await association.move(wanted, study: study, series: series, to: context.settings.title)
    } catch {
      guard case AssociationError.status(let status) = error, status != .unknownDestination
      else { throw error }
      result.problem = "\(error)"
    }
    result.fetched = UInt32(wanted.count - (try await missing(among: wanted)).count)
    return result
  }

  private func missing(among instances: [String]) async throws -> [String] {
    // The spool comes first, because objects move from there to the masters.
    let rest = instances.filter { !forwarder.isSpooled($0) }
    let stored = try await context.site.stored(among: rest)
    return rest.filter { !stored.contains($0) }
  }
}

extension Association {
  /// A PACS may read from slow storage, and need not report its progress.
  private static let moveTimeout = Duration.seconds(600)

  func move(
    _ instances: [String], study: String, series: String, to title: String, id: Int = 1
  ) async throws {
    let keys = DataSet([
      .level: "IMAGE", .studyUID: study, .seriesUID: series,
      .instanceUID: instances.joined(separator: "\\"),
    ])
    let request = Command(.move, Syntax(SOPClass.move), id: id, [.moveDestination: title])
    try await call(request, keys, within: Self.moveTimeout)
  }
}

extension DicomUID {
  /// Whether the text names one thing in a request. Some anonymisers write letters into UIDs.
  static func isUsable(_ uid: String) -> Bool {
    (1...64).contains(uid.utf8.count)
      && uid.utf8.allSatisfy { (0x21..<0x7F).contains($0) && !"\\*?".utf8.contains($0) }
  }
}

extension DicomTag {
  static let level = DicomTag(0x0008, 0x0052, .cs)
}
