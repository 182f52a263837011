import Base
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Reads shadows from slaves and verifies their MACs.
struct ShadowReader: Sendable {
  let slaves: SlaveDirectory
  let state: ClusterState
  let bad: BadShadows
  /// How long to wait for a shadow before one more slave is asked.
  let hedgeAfter: Duration
  let logger: Logger

  /// The additional time that a slave with a bucket gets before another slave is asked.
  private static let bucketLatency = Duration.milliseconds(300)

  enum Arrival: Sendable {
    case shadow(Shadow)
    case failed(RPCError)
    case corrupt
  }

  /// One shadow that is asked for.
  struct Read: Sendable {
    let placement: ShadowPlacement
    let sharing: OpenedSharing
    /// The stripes to read, at most a window.
    let stripes: Range<Int>

    var isWhole: Bool { stripes == sharing.layout.stripes }
    var range: Range<Int> { sharing.layout.bodyRange(of: stripes) }
  }

  /// Collects r verified shadows of one object.
  ///
  /// - Parameter excluded: Indices of shadows that must not be read.
  func collect(
    _ stripes: Range<Int>, _ sharing: OpenedSharing, of object: StoredObject,
    excluding excluded: Set<UInt32>,
    within context: CallContext
  ) async throws -> [Shadow] {
    let usable = object.placements.filter { !excluded.contains($0.index) }
    let collection = ShadowCollection(object, sharing, stripes: stripes, order: order([usable])[0])
    return try await collect([collection], recordsFaults: true, within: context)[0]
  }

  /// Collects r verified shadows of each object, with one call to each slave. It asks one more
  /// slave for an object whenever one fails, is slow or sends a corrupt shadow.
  ///
  /// - Parameter recordsFaults: Count corrupt shadows against their slaves.
  /// - Returns: The shadows of all objects before the first one that has too few.
  /// - Throws: If that is the very first one.
  func collect(_ initial: [ShadowCollection], recordsFaults: Bool, within context: CallContext)
    async throws -> [[Shadow]]
  {
    var objects = initial
    var hedgeDelay = hedgeAfter
    // A child task without arrivals means that nothing has arrived for a while.
    await withTaskGroup(of: [(object: Int, position: Int, arrival: Arrival)].self) { group in
      var isWatching = false
      while true {
        // The objects after a failed one are no longer awaited.
        let end = objects.firstIndex(where: \.hasFailed) ?? objects.count
        if objects[..<end].allSatisfy(\.isComplete) { break }
        let asked = (0..<end).flatMap { object in
          objects[object].takeReads().map { (object: object, position: $0.position, read: $0.read) }
        }
        for (slave, asked) in Dictionary(grouping: asked, by: \.read.placement.slave) {
          if slaves.bucket(of: slave) != nil { hedgeDelay = hedgeAfter + Self.bucketLatency }
          group.addTask(executorPreference: try? slaves.channel(to: slave).executor) {
            let arrivals = await read(
              asked.map(\.read), on: slave, recordsFaults: recordsFaults, within: context)
            return zip(asked, arrivals).map { ($0.object, $0.position, $1) }
          }
        }
        if !isWatching, objects[..<end].contains(where: \.canHedge) {
          isWatching = true
          group.addTask { [hedgeDelay] in
            try? await Runtime.clock.sleep(for: hedgeDelay)
            return []
          }
        }
        let arrivals = await group.next() ?? []
        for (object, position, arrival) in arrivals { objects[object].add(arrival, at: position) }
        if arrivals.isEmpty {
          isWatching = false
          for object in objects.indices { objects[object].hedge() }
        }
      }
      group.cancelAll()
    }
    slaves.reportLate(objects.flatMap(\.overtakenSlaves))
    let complete = objects.prefix(while: \.isComplete)
    if !complete.isEmpty { return complete.map(\.shadows) }
    if context.remaining == .zero {
      throw RPCError(.deadlineExceeded, "the deadline passed while shadows were collected")
    }
    throw objects[0].failure
  }

  /// Puts reachable slaves with good shadows first, and among them those that answer in time.
  ///
  /// Equals are in a random order, which spreads the load. All lists prefer the same slaves, which
  /// saves calls.
  func order(_ lists: [[ShadowPlacement]]) -> [[ShadowPlacement]] {
    var known: [String: (rank: Int, tieBreaker: UInt64)] = [:]
    var random = SplitMix64(seed: Runtime.random.next())
    func rank(of slave: String) -> Int {
      if !slaves.isReachable(slave) { return 3 }
      return slaves.bucket(of: slave)?.problem.isEmpty == false || slaves.isLate(slave) ? 1 : 0
    }
    func key(_ placement: ShadowPlacement) -> (rank: Int, tieBreaker: UInt64) {
      let slave = placement.slave
      var key = known[slave] ?? (rank(of: slave), random.next())
      known[slave] = key
      if bad.contains(placement.name, on: slave) { key.rank = max(2, key.rank) }
      return key
    }
    return lists.map { placements in
      let keys = placements.map(key)
      return placements.indices.sorted { keys[$0] < keys[$1] }.map { placements[$0] }
    }
  }

  /// Reads a window of one shadow. A corrupt one is recorded for repair.
  func read(_ one: Read, within context: CallContext) async -> Arrival {
    await read([one], on: one.placement.slave, recordsFaults: true, within: context)[0]
  }

  /// Reads a whole shadow, and returns its first fault or its last window.
  func check(_ placement: ShadowPlacement, _ sharing: OpenedSharing, within context: CallContext)
    async -> Arrival
  {
    var arrival = Arrival.corrupt
    for stripes in sharing.layout.windows(of: sharing.layout.stripes) {
      arrival = await read(
        Read(placement: placement, sharing: sharing, stripes: stripes), within: context)
      guard case .shadow = arrival else { return arrival }
    }
    bad.remove(placement.name, on: placement.slave)
    return arrival
  }

  /// Reads and verifies shadows from one slave, and returns one arrival for each read.
  private func read(
    _ reads: [Read], on slave: String, recordsFaults: Bool, within context: CallContext
  ) async -> [Arrival] {
    var arrivals: [Arrival] = []
    while arrivals.count < reads.count {
      let rest = reads[arrivals.count...]
      do {
        let bodies = try await bodies(
          Array(rest), on: slave,
          CallOptions(within: context, atMost: .seconds(30)))
        for (body, read) in zip(bodies, rest) {
          arrivals.append(await verify(body, read))
        }
      } catch  where error.code == .dataLoss || error.code == .notFound {
        // The slave reports the loss itself: its own checksum failed, or the shadow is missing.
        arrivals.append(.corrupt)
      } catch {
        if error.code == .unavailable { slaves.reportFailure(of: slave, error) }
        arrivals += rest.map { _ in .failed(error) }
      }
    }
    for (read, arrival) in zip(reads, arrivals) {
      switch arrival {
      case .corrupt: if recordsFaults { await recordCorrupt(read.placement, read.sharing) }
      case .shadow: if read.isWhole { bad.remove(read.placement.name, on: slave) }
      case .failed: break
      }
    }
    return arrivals
  }

  /// Returns the bodies of the first shadows, at least one.
  private func bodies(_ wanted: [Read], on slave: String, _ options: CallOptions)
    async throws(RPCError) -> [[UInt8]]
  {
    let call = try await slaves.channel(to: slave).open(SlaveCloudMethods.getShadow, options)
    try await call.sendLast(
      GetShadowRequest(
        names: wanted.map(\.placement.name),
        ranges: wanted.map { $0.isWhole ? ByteRange() : ByteRange($0.range) }))
    var bodies: [[UInt8]] = []
    for read in wanted {
      let count = read.range.count
      guard let header = try await call.receiveMessage(), header.bodyBytes == count else { break }
      bodies.append(try await call.receiveBulk(count: header.bodyBytes, maximum: count))
    }
    if bodies.isEmpty { throw RPCError(.dataLoss, "the slave sent no shadow of this length") }
    return bodies
  }

  /// Returns the placement whose MACs the shadow with this name has. It reads the first and the
  /// last window.
  func identify(
    _ name: [UInt8], on slave: String, among placements: [ShadowPlacement], _ sharing: OpenedSharing
  ) async throws -> ShadowPlacement? {
    var candidates = placements
    for stripes in Set([sharing.layout.firstWindow, sharing.layout.lastWindow]) {
      let read = Read(placement: ShadowPlacement(name: name), sharing: sharing, stripes: stripes)
      let body: [UInt8]
      do {
        body = try await bodies([read], on: slave, CallOptions(timeout: .seconds(30)))[0]
      } catch {
        if [.unavailable, .deadlineExceeded].contains(error.code) { throw error }
        return nil
      }
      candidates = try await compute { [candidates] in
        candidates.filter {
          sharing.codec.verify(body, index: Int($0.index), stripes: stripes) != nil
        }
      }
    }
    return candidates.first
  }

  private func verify(_ body: [UInt8], _ read: Read) async -> Arrival {
    let shadow = try? await compute(sizeBytes: body.count) {
      read.sharing.codec.verify(body, index: Int(read.placement.index), stripes: read.stripes)
    }
    return shadow.map(Arrival.shadow) ?? .corrupt
  }

  /// Records a corrupt shadow, unless it was moved or deleted meanwhile, which looks
  /// the same here.
  private func recordCorrupt(_ placement: ShadowPlacement, _ sharing: OpenedSharing) async {
    let id = sharing.id
    guard (try? await state.shadow(named: placement.name, on: placement.slave)) != nil,
      bad.insert(placement.name, on: placement.slave)
    else { return }
    logger.error(
      "corrupt shadow",
      metadata: [
        "slave": "\(placement.slave)", "object": "\(id)", "shadow": "\(placement.index)",
      ])
  }
}
