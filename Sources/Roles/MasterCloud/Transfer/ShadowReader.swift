import Base
import Enrollment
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
    /// The shadow is corrupt or missing, apart from these pieces.
    case damaged([Shadow])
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

  /// Collects verified shares of one object, until each stripe has r or all these shadows are read.
  ///
  /// - Parameter order: The shadows that may be read, the best first.
  func gather(
    _ stripes: Range<Int>, _ sharing: OpenedSharing, of object: StoredObject,
    from order: [ShadowPlacement], recordsFaults: Bool = true, within context: CallContext
  ) async -> ShadowCollection {
    let collection = ShadowCollection(object, sharing, stripes: stripes, order: order)
    return await run([collection], recordsFaults: recordsFaults, within: context)[0]
  }

  /// Collects r verified shares of each stripe of each object.
  ///
  /// - Parameter recordsFaults: Count corrupt shadows against their slaves.
  /// - Returns: The shares of all objects before the first one that has too few.
  /// - Throws: If that is the very first one.
  func collect(_ initial: [ShadowCollection], recordsFaults: Bool, within context: CallContext)
    async throws -> [StripeShares]
  {
    let objects = await run(initial, recordsFaults: recordsFaults, within: context)
    let complete = objects.prefix(while: \.isComplete)
    if !complete.isEmpty { return complete.map(\.shares) }
    if context.remaining == .zero {
      throw RPCError(.deadlineExceeded, "the deadline passed while shadows were collected")
    }
    throw objects[0].failure
  }

  /// Does the reads of the collections, with one call to each slave. It asks one more slave for an
  /// object whenever one fails, is slow or sends a corrupt shadow.
  private func run(_ initial: [ShadowCollection], recordsFaults: Bool, within context: CallContext)
    async -> [ShadowCollection]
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
    return objects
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

  /// Reads all of a shadow, and returns whether it is whole. If it is known as bad, its good
  /// stripes are recorded.
  func examine(_ placement: ShadowPlacement, _ sharing: OpenedSharing, within context: CallContext)
    async -> Result<Bool, RPCError>
  {
    let stamp = slaves.diskStamp(of: placement.slave)
    var good: [Range<Int>] = []
    var isWhole = true
    for stripes in sharing.layout.windows(of: sharing.layout.stripes) {
      let window = Read(placement: placement, sharing: sharing, stripes: stripes)
      switch await read(window, within: context) {
      case .shadow: good.append(stripes)
      case .damaged(let pieces):
        good += pieces.map(\.stripes)
        isWhole = false
      case .failed(let error): return .failure(error)
      }
    }
    if ShadowName.hasHoles(placement.name) {
      bad.insert(placement.name, on: placement.slave, .holes)
    }
    bad.set(.init(goodStripes: good, stamp: stamp), of: placement.name, on: placement.slave)
    return .success(isWhole)
  }

  /// Reads and verifies shadows from one slave, and returns one arrival for each read.
  private func read(
    _ reads: [Read], on slave: String, recordsFaults: Bool, within context: CallContext
  ) async -> [Arrival] {
    var arrivals: [Arrival] = []
    var absent: Set<Int> = []
    while arrivals.count < reads.count {
      let rest = reads[arrivals.count...]
      let options = CallOptions(within: context, atMost: .seconds(30))
      do {
        for (body, read) in zip(try await bodies(Array(rest), on: slave, options), rest) {
          let pieces = await goodPieces(of: body, read)
          arrivals.append(
            pieces.first?.stripes == read.stripes ? .shadow(pieces[0]) : .damaged(pieces))
        }
      } catch  where error.code == .notFound {
        absent.insert(arrivals.count)
        arrivals.append(.damaged([]))
      } catch  where error.code == .dataLoss {
        arrivals.append(await salvage(reads[arrivals.count], options))
      } catch {
        if error.code == .unavailable { slaves.reportFailure(of: slave, error) }
        arrivals += rest.map { _ in .failed(error) }
      }
    }
    for (place, read) in reads.enumerated() {
      switch arrivals[place] {
      case .damaged(let pieces):
        if recordsFaults { await record(pieces, of: read, isAbsent: absent.contains(place)) }
      case .shadow:
        if read.isWhole, !ShadowName.hasHoles(read.placement.name) {
          bad.remove(read.placement.name, on: slave)
        }
      case .failed: break
      }
    }
    return arrivals
  }

  /// Asks again for a shadow whose checksum has failed at the slave. A slave sends a range of bytes
  /// without that check, and most stripes may be good.
  private func salvage(_ read: Read, _ options: CallOptions) async -> Arrival {
    guard read.isWhole else { return .damaged([]) }
    do {
      let body = try await bodies([read], on: read.placement.slave, asRanges: true, options)[0]
      return .damaged(await goodPieces(of: body, read))
    } catch {
      return [.dataLoss, .notFound].contains(error.code) ? .damaged([]) : .failed(error)
    }
  }

  /// Returns the bodies of the first shadows, at least one.
  private func bodies(
    _ wanted: [Read], on slave: String, asRanges: Bool = false, _ options: CallOptions
  ) async throws(RPCError) -> [[UInt8]] {
    let call = try await slaves.channel(to: slave).open(SlaveCloudMethods.getShadow, options)
    try await call.sendLast(
      GetShadowRequest(
        names: wanted.map(\.placement.name),
        ranges: wanted.map { $0.isWhole && !asRanges ? ByteRange() : ByteRange($0.range) }))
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

  private func goodPieces(of body: [UInt8], _ read: Read) async -> [Shadow] {
    let pieces = try? await compute(sizeBytes: body.count) {
      read.sharing.codec.goodPieces(
        of: body, index: Int(read.placement.index), stripes: read.stripes)
    }
    return pieces ?? []
  }

  /// Records a shadow of which a read has got only these pieces, unless it was moved or deleted
  /// meanwhile, which looks the same here.
  private func record(_ pieces: [Shadow], of read: Read, isAbsent: Bool) async {
    let placement = read.placement
    let id = read.sharing.id
    guard (try? await state.shadow(named: placement.name, on: placement.slave)) != nil else {
      return
    }
    bad.compare(pieces.map(\.stripes), among: read.stripes, of: placement.name, on: placement.slave)
    let cause: BadShadows.Cause =
      isAbsent ? .absent : ShadowName.hasHoles(placement.name) ? .holes : .corrupt
    guard bad.insert(placement.name, on: placement.slave, cause), cause != .holes else { return }
    logger.error(
      "corrupt shadow",
      metadata: [
        "slave": "\(placement.slave)", "object": "\(id)", "shadow": "\(placement.index)",
      ])
  }
}
