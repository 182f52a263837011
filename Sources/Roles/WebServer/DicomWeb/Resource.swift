import Base
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages

/// The study, series or instance that a path names.
struct Resource: Sendable {
  let context: RequestContext
  /// Whether the answer may be 5 s behind, as that of a frame or a thumbnail may.
  var mayLag = false

  private var library: Library {
    var library = context.library
    library.mayLag = mayLag
    return library
  }

  static let absent = Problem(
    404, "There is no such study, series or instance.",
    advice: "It was removed, or you may not open it.")

  /// Returns the series that the path names. Throws 404 if there is none.
  func series() async throws -> [SeriesEntry] {
    let study = context.names[0]
    let series = context.names.dropFirst().first
    let found = try await library.series(ofStudies: [study])[study]?.filter {
      series == nil || series == $0.central?.metadata?.dicom?.seriesUid
    }
    guard let found, !found.isEmpty else { throw Self.absent }
    return found
  }

  private func instances(of series: SeriesEntry) async throws -> [Instance] {
    let instances = try await library.instances(of: series)
    context.web.instances.withLock { recent in
      for instance in instances {
        recent.keep((instance.id, instance.dicom.transferSyntax), of: instance.uids)
      }
    }
    return instances
  }

  /// Returns the instances that the path names. Throws 404 if there is none.
  func instances() async throws -> [Instance] {
    if context.names.count >= 3 { return [try await instance()] }
    var all: [Instance] = []
    for try await (_, own) in try await series().loading({ try await instances(of: $0) }) {
      all += own
      guard all.count <= ExportRoutes.maximumFiles else {
        throw Problem(413, "This study has more than \(ExportRoutes.maximumFiles) instances.")
      }
    }
    guard !all.isEmpty else { throw Self.absent }
    return all
  }

  /// Returns the instance that the path names. Throws 404 unless the person may open it now.
  func instance() async throws -> Instance {
    let uids = Array(context.names.prefix(3))
    if let id = context.web.instances.withLock({ $0.hint(for: uids)?.id }),
      let known = Instance(
        try await context.site.list(ListSeriesRequest(ids: [id.bytes], recent: true)).series.first?
          .central),
      known.uids == uids
    {
      return known
    }
    guard mayLag else { return try await listed(uids) }
    do { return try await listed(uids) } catch  where Problem(error).status == 404 {
      // The instance may have been stored a moment ago.
      return try await Resource(context: context).listed(uids)
    }
  }

  private func listed(_ uids: [String]) async throws -> Instance {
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
  typealias Hint = (id: FileID, transferSyntax: String)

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
    older = turnsAt + Self.life <= .now ? [:] : newer
    newer = [:]
    turnsAt = .now + Self.life
  }
}
