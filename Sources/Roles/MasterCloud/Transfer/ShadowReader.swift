import Base
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Reads shadows from slaves and verifies their tags.
struct ShadowReader: Sendable {
  let slaves: SlaveDirectory
  let state: ClusterState
  let bad: BadShadows
  /// How long to wait for a shadow before one more slave is asked.
  let hedgeAfter: Duration
  let logger: Logger

  enum Arrival: Sendable {
    case shadow(Shadow)
    case failed(ShadowPlacement, RPCError)
    case corrupt(ShadowPlacement)
    /// No shadow arrived for a while: ask one more slave.
    case slow
  }

  /// Collects r verified shadows. It asks r slaves at once, and one more whenever a slave fails, is
  /// slow or sends a corrupt shadow.
  ///
  /// - Parameters:
  ///   - excluded: Indices of shadows that must not be read.
  ///   - recordsFaults: Count corrupt shadows against their slaves.
  func collect(
    _ sharing: OpenedSharing, of image: StoredImage, excluding excluded: Set<UInt32> = [],
    recordsFaults: Bool = true, within context: CallContext
  ) async throws -> [Shadow] {
    let order = order(image.placements.filter { !excluded.contains($0.index) })
    let threshold = sharing.threshold
    return try await withThrowingTaskGroup(of: (position: Int?, Arrival).self) { group in
      // Positions in `order`.
      var remaining = order.indices
      var awaited: Set<Int> = []
      var lastDelivered = 0
      var shadows: [Shadow] = []
      var problems: [String] = []
      var corrupt = 0
      func askNext() {
        guard let position = remaining.popFirst() else { return }
        awaited.insert(position)
        group.addTask {
          let arrival = await read(
            order[position], of: image, sharing, recordsFaults: recordsFaults, within: context)
          return (position, arrival)
        }
      }
      func watch() {
        let delay = hedgeAfter
        group.addTask {
          try? await Task.sleep(for: delay)
          return (nil, .slow)
        }
      }
      for _ in 0..<threshold { askNext() }
      watch()
      while shadows.count < threshold, !awaited.isEmpty,
        let (position, arrival) = try await group.next()
      {
        if let position { awaited.remove(position) }
        switch arrival {
        case .shadow(let shadow):
          shadows.append(shadow)
          lastDelivered = max(lastDelivered, position ?? 0)
        case .failed(let placement, let error):
          problems.append("\(placement.slave): \(error.message)")
          askNext()
        case .corrupt(let placement):
          corrupt += 1
          problems.append("\(placement.slave): shadow \(placement.index) is lost or corrupt")
          askNext()
        case .slow:
          askNext()
          if !remaining.isEmpty { watch() }
        }
      }
      group.cancelAll()
      // Only an overtaken slave is late: with a large image, all slaves exceed `hedgeAfter`.
      slaves.reportLate(awaited.filter { $0 < lastDelivered }.map { order[$0].slave })
      guard shadows.count == threshold else {
        if context.remaining == .zero {
          throw RPCError(.deadlineExceeded, "the deadline passed while shadows were collected")
        }
        // Slaves that do not answer may come back, but corrupt shadows stay corrupt.
        let isLost = image.placements.count - corrupt < threshold
        throw RPCError(
          isLost ? .dataLoss : .unavailable,
          "image \(sharing.id) has \(shadows.count) of the \(threshold) shadows that it needs"
            + " (\(problems.sorted().joined(separator: "; ")))",
          reason: .notEnoughShadows)
      }
      return shadows
    }
  }

  /// Puts reachable slaves with good shadows first, and among them those that answer in time. The
  /// order among equals is random, which spreads the load.
  func order(_ placements: [ShadowPlacement]) -> [ShadowPlacement] {
    func rank(_ placement: ShadowPlacement) -> Int {
      if !slaves.isReachable(placement.slave) { return 3 }
      if bad.contains(placement.name, on: placement.slave) { return 2 }
      return slaves.isLate(placement.slave) ? 1 : 0
    }
    let ranked = placements.shuffled().map { (rank: rank($0), placement: $0) }
    return (0...3).flatMap { rank in ranked.filter { $0.rank == rank }.map(\.placement) }
  }

  /// Reads one shadow. A corrupt one is recorded for repair.
  func read(
    _ placement: ShadowPlacement, of image: StoredImage, _ sharing: OpenedSharing,
    recordsFaults: Bool = true, within context: CallContext
  ) async -> Arrival {
    let arrival = await fetch(placement, of: image, sharing, within: context)
    switch arrival {
    case .corrupt: if recordsFaults { await recordCorrupt(placement, sharing.id) }
    case .shadow: bad.remove(placement.name, on: placement.slave)
    case .failed, .slow: break
    }
    return arrival
  }

  private func fetch(
    _ placement: ShadowPlacement, of image: StoredImage, _ sharing: OpenedSharing,
    within context: CallContext
  ) async -> Arrival {
    do {
      let body = try await body(
        placement.name, on: placement.slave, of: image,
        CallOptions(within: context, atMost: .seconds(30)))
      return await verify(body, placement, image, sharing)
    } catch {
      // The slave reports the loss itself: its own checksum failed, or the shadow is missing.
      if error.code == .dataLoss || error.code == .notFound { return .corrupt(placement) }
      if error.code == .unavailable { slaves.reportFailure(of: placement.slave, error) }
      return .failed(placement, error)
    }
  }

  private func body(
    _ name: [UInt8], on slave: String, of image: StoredImage, _ options: CallOptions
  )
    async throws(RPCError) -> [UInt8]
  {
    let call = try await slaves.channel(to: slave).open(SlaveCloudMethods.getShadow, options)
    try await call.sendLast(GetShadowRequest(name: name))
    guard let header = try await call.receiveMessage() else {
      throw RPCError(.dataLoss, "the slave sent no header")
    }
    return try await call.receiveBulk(count: header.bodyBytes, maximum: Self.maximumBytes(image))
  }

  /// Returns the placement whose tag the shadow with this name has.
  func identify(
    _ name: [UInt8], on slave: String, among placements: [ShadowPlacement], of image: StoredImage,
    _ sharing: OpenedSharing
  ) async throws -> ShadowPlacement? {
    let bytes: [UInt8]
    do {
      bytes = try await body(name, on: slave, of: image, CallOptions(timeout: .seconds(30)))
    } catch {
      if [.unavailable, .deadlineExceeded].contains(error.code) { throw error }
      return nil
    }
    for placement in placements {
      if case .shadow = await verify(bytes, placement, image, sharing) { return placement }
    }
    return nil
  }

  /// Bounds the size that a slave may claim. A shadow is never larger than its image and a small
  /// overhead.
  private static func maximumBytes(_ image: StoredImage) -> Int {
    2 * Int(clamping: image.record.sealedBytes) + 4096
  }

  private func verify(
    _ body: [UInt8], _ placement: ShadowPlacement, _ image: StoredImage, _ sharing: OpenedSharing
  ) async -> Arrival {
    let verified: Shadow?? = try? await offload { () -> Shadow? in
      let header = try ShadowHeader(
        format: sharing.scheme.format, index: Int(placement.index), epoch: image.epoch,
        imageID: sharing.id, secretByteCount: Int(clamping: image.record.sealedBytes))
      let shadow = Shadow(header: header, body: body).tagged(sharing.tags.key)
      return constantTimeEqual(shadow.tag(sharing.tags.key), placement.tag) ? shadow : nil
    }
    // Both a malformed header and a wrong tag mean that these are not the stored bytes.
    guard let shadow = verified.flatMap({ $0 }) else { return .corrupt(placement) }
    return .shadow(shadow)
  }

  /// Records a corrupt shadow, unless it was moved or deleted meanwhile, which looks the same here.
  private func recordCorrupt(_ placement: ShadowPlacement, _ id: ImageID) async {
    guard (try? await state.shadow(named: placement.name, on: placement.slave)) != nil,
      bad.insert(placement.name, on: placement.slave)
    else { return }
    logger.error(
      "corrupt shadow",
      metadata: [
        "slave": "\(placement.slave)", "image": "\(id)", "shadow": "\(placement.index)",
      ])
  }
}
