import Base
import Enrollment
import ImagePipeline
import Messages
import RPC

/// A stored DICOM object that has all three UIDs.
struct Instance: Sendable {
  let id: [UInt8]
  let metadata: FileMetadata

  init?(_ file: FileEntry?) {
    guard let file, let metadata = file.metadata, let dicom = metadata.dicom,
      ![dicom.studyUid, dicom.seriesUid].contains("")
    else { return nil }
    id = file.fileID
    self.metadata = metadata
  }

  var dicom: DicomAttributes { metadata.dicom ?? DicomAttributes() }
  var uids: [String] { [dicom.studyUid, dicom.seriesUid, dicom.instanceUid] }
}

/// Finds series and instances by their UIDs, among those that the person may open.
struct Library: Sendable {
  let context: RequestContext

  static let absent = Problem(
    404, "There is no such study, series or instance.",
    advice: "It was removed, or you may not open it.")
  private static let maximumSeries: UInt32 = 10_000

  /// The series of studies, by the UID of their study.
  ///
  /// No site can add series to the study of another one by stating its UID. The own site wins, and
  /// then the earliest.
  func series(ofStudies uids: [String]) async throws -> [String: [SeriesEntry]] {
    var found: [String: [SeriesEntry]] = [:]
    // A filter has at most 4 KiB.
    for start in stride(from: 0, to: uids.count, by: 50) {
      let some = uids[start...].prefix(50).filter { $0.utf8.count <= 64 }
      if some.isEmpty { continue }
      var request = ListSeriesRequest(filter: SeriesFilter(names: some), limit: Self.maximumSeries)
      var reply = try await context.site.list(request)
      if reply.next != 0 {
        request.filter?.sites = [context.web.identity.site]
        reply = try await context.site.list(request)
      }
      for entry in reply.series.reversed() {
        guard let uid = Instance(entry.central)?.dicom.studyUid, some.contains(uid) else {
          continue
        }
        found[uid, default: []].append(entry)
      }
    }
    return found.mapValues { series in
      let sites = series.map { CaseSummary($0).site }
      let first = zip(series, sites).min {
        $0.0.central?.storedAtMilliseconds ?? 0 < $1.0.central?.storedAtMilliseconds ?? 0
      }
      let site = sites.first { $0 == context.web.identity.site } ?? first?.1
      return zip(series, sites).filter { $1 == site }.map(\.0)
    }
  }

  /// The series that the path names. Throws 404 if there is none.
  func series() async throws -> [SeriesEntry] {
    let (study, series) = (context.names[0], context.names.dropFirst().first)
    let found = try await self.series(ofStudies: [study])[study]?.filter {
      series == nil || series == $0.central?.metadata?.dicom?.seriesUid
    }
    guard let found, !found.isEmpty else { throw Self.absent }
    return found
  }

  /// In the order of their instance numbers. Throws 503 if a stored object cannot be read.
  func instances(of series: SeriesEntry) async throws -> [Instance] {
    let request = ListSeriesRequest(withFiles: true, ids: [series.central?.seriesID ?? []])
    let files = try await context.site.list(request).files
    guard !files.contains(where: \.isUnreadable) else { throw RPCError(.notEnoughShadows, "") }
    let instances = files.compactMap(Instance.init).filter { !$0.dicom.instanceUid.isEmpty }
    context.web.instances.withLock { recent in
      for instance in instances {
        recent.keep((instance.id, instance.dicom.transferSyntax), of: instance.uids)
      }
    }
    return instances
  }

  /// The instances that the path names. Throws 404 if there is none.
  func instances() async throws -> [Instance] {
    if context.names.count >= 3 { return [try await instance()] }
    var all: [Instance] = []
    for series in try await series() {
      all += try await instances(of: series)
      guard all.count <= ExportPlan.maximumFiles else {
        throw Problem(413, "This study has more than \(ExportPlan.maximumFiles) instances.")
      }
    }
    guard !all.isEmpty else { throw Self.absent }
    return all
  }

  /// The instance that the path names. Throws 404 unless the person may open it now.
  func instance() async throws -> Instance {
    let uids = Array(context.names.prefix(3))
    if let id = context.web.instances.withLock({ $0.hint(for: uids)?.id }),
      let known = Instance(
        try await context.site.list(ListSeriesRequest(ids: [id], recent: true)).series.first?
          .central),
      known.uids == uids
    {
      return known
    }
    for series in try await series() {
      if let found = try await instances(of: series).first(where: { $0.uids == uids }) {
        return found
      }
    }
    throw Self.absent
  }
}

/// The ids of instances that were listed a moment ago, because a viewer asks for one after the
/// other. An id is only a hint: the daemons check each use.
struct RecentInstances {
  typealias Hint = (id: [UInt8], transferSyntax: String)

  private var newer: [[String]: Hint] = [:]
  private var older: [[String]: Hint] = [:]
  private var turnsAt = Instant.now

  private static let maximumCount = 50_000
  private static let life = Duration.seconds(300)

  mutating func hint(for uids: [String]) -> Hint? {
    turn()
    return newer[uids] ?? older[uids]
  }

  mutating func keep(_ hint: Hint, of uids: [String]) {
    turn()
    newer[uids] = hint
  }

  private mutating func turn() {
    guard turnsAt <= .now || newer.count >= Self.maximumCount else { return }
    (older, newer) = (turnsAt + Self.life <= .now ? [:] : newer, [:])
    turnsAt = .now + Self.life
  }
}
