import Base
import DicomNetwork

/// Asks a PACS to send objects, with few and large moves. If objects do not arrive, it asks for
/// fewer at once, because a PACS may end a move at the first object that it cannot read.
struct Fetcher {
  /// Some instances of one series.
  struct Wish {
    let study: String
    let series: String
    let instances: [String]
    /// Whether they are all instances of the series.
    let isWholeSeries: Bool
  }

  private let link: PACSLink
  /// The UID of each arrived instance's series, by the instance's UID.
  private(set) var arrived: [String: String] = [:]
  /// What the PACS has answered to the last move of each instance that has not arrived.
  private(set) var problems: [String: String] = [:]
  /// The SHA-256 of the stored file of each instance that is fetched only to be compared.
  private let digests: [String: [UInt8]]
  /// The instances that have arrived with just these bytes.
  private(set) var identical: Set<String> = []
  /// The weight of the moves in a row that have brought nothing.
  private var failures = 0

  static let objectsInMove = 200
  /// How long a PACS may say that a move is pending without sending an object.
  private static let longestSilence = Duration.seconds(1800)
  /// The weight from which single objects are no longer asked for. The PACS's storage has failed.
  private static let maximumFailures = 60

  private var remote: RemotePACS { link.remote }

  init(_ link: PACSLink, comparingWith digests: [String: [UInt8]] = [:]) {
    self.link = link
    self.digests = digests
  }

  /// Fetches the wishes.
  ///
  /// - Parameter wholeStudies: the UIDs of the studies whose wishes are all that they have.
  mutating func fetch(_ wishes: [Wish], wholeStudies: Set<String>) async throws {
    var studies: [String] = []
    var expected: [String] = []
    let byStudy = Dictionary(grouping: wishes, by: \.study)
    for study in wholeStudies.sorted() {
      let own = byStudy[study, default: []].flatMap(\.instances)
      guard own.count <= Self.objectsInMove else { continue }
      if expected.count + own.count > Self.objectsInMove {
        try await move(
          studies: exchange(&studies, with: []), expecting: exchange(&expected, with: []))
      }
      studies.append(study)
      expected += own
    }
    if !studies.isEmpty { try await move(studies: studies, expecting: expected) }
    for wish in wishes { try await fetch(wish) }
  }

  private mutating func fetch(_ wish: Wish) async throws {
    func absent(_ uids: some Sequence<String>) -> [String] { uids.filter { arrived[$0] == nil } }
    if wish.isWholeSeries, absent(wish.instances).count == wish.instances.count {
      try await move(studies: [wish.study], series: wish.series, expecting: wish.instances)
    }
    let rest = absent(wish.instances)
    for start in stride(from: 0, to: rest.count, by: Self.objectsInMove) {
      let some = Array(rest[start...].prefix(Self.objectsInMove))
      guard failures < Self.maximumFailures || problems[some[0]] == nil else { continue }
      try await move(some, studies: [wish.study], series: wish.series, expecting: some)
      // In a fixed order, the same unreadable objects would always hide the others.
      for uid in absent(some).shuffled(using: &Runtime.random)
      where some.count > 1 && failures < Self.maximumFailures {
        try await move([uid], studies: [wish.study], series: wish.series, expecting: [uid])
      }
    }
  }

  /// Moves a study or a series whose list may be cut. Returns what has arrived, and whether the
  /// PACS reports success.
  mutating func fetchAll(study: String, series: String?, listed: [String]) async throws -> (
    arrived: [String: String], succeeded: Bool
  ) {
    try await move(studies: [study], series: series, expecting: listed)
  }

  @discardableResult
  private mutating func move(
    _ instances: [String] = [], studies: [String], series: String? = nil, expecting: [String]
  ) async throws -> (arrived: [String: String], succeeded: Bool) {
    while let pause = remote.pause {
      if pause > .seconds(5) { await link.close() }
      try await Runtime.clock.sleep(for: pause)
    }
    let parents = instances.isEmpty ? series.map { [$0] } ?? studies : []
    let watch = Arrivals.Watch(Set(expecting + parents), digests: digests, from: remote)
    let error = try await remote.arrivals.watching(watch) {
      let error = try await request(instances, studies, series, watch)
      if error == nil { try await awaitLateObjects(expecting, watch) }
      return error
    }
    let new = watch.arrived.withLock { $0 }
    remote.forwarder.endSeries(Set(new.values))
    arrived.merge(new) { $1 }
    identical.formUnion(watch.identical.withLock { $0 })
    failures = new.isEmpty ? failures + (error == .timeout ? Self.maximumFailures / 2 : 1) : 0
    for uid in expecting where arrived[uid] == nil {
      problems[uid] = error.map { "\($0)" } ?? "the PACS has reported success"
    }
    return (new, error == nil)
  }

  /// Sends one C-MOVE. Returns its error, or throws if other moves would fail too.
  private func request(
    _ instances: [String], _ studies: [String], _ series: String?, _ watch: Arrivals.Watch
  ) async throws
    -> AssociationError?
  {
    let title = remote.context.settings.title
    do {
      try await link.request {
        var last = (count: 0, time: Instant.now)
        try await $0.move(instances, studies: studies, series: series, to: title) {
          let count = watch.arrived.withLock { $0.count }
          if count > last.count { last = (count, .now) }
          if Instant.now > last.time + Self.longestSilence { throw AssociationError.timeout }
        }
      }
      return nil
    } catch let error as AssociationError {
      try Task.checkCancellation()
      switch error {
      case .status(.unknownDestination), .unsupported: throw error
      default: return error
      }
    }
  }

  /// Waits while objects keep arriving. Some archives answer a move before they send.
  private func awaitLateObjects(_ expected: [String], _ watch: Arrivals.Watch) async throws {
    var before = -1
    while case let arrived = watch.arrived.withLock({ $0 }), arrived.count > before,
      expected.contains(where: { arrived[$0] == nil })
    {
      before = arrived.count
      try await Runtime.clock.sleep(for: remote.context.seriesPause)
    }
  }
}
