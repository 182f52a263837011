import Base
import Federation
import Messages

/// The checks of the invariants. They see only what leaves a process or reaches its disk, and
/// compute their own limits.
extension SumSimulation {
  private func check(
    _ condition: Bool, _ kind: Violation.Kind, _ text: @autoclosure () -> String
  ) throws {
    if !condition { throw Violation(seed: seed, kind: kind, text: text()) }
  }

  private func twoThirds(of count: Int) -> Int { count - count / 3 }

  func checkSent(_ bytes: [UInt8], by site: Int, for requestBytes: [UInt8]) throws {
    guard site != sybil else { return }
    let name = SumSites.name(site)
    let request = try SumMessage(requestBytes, order: round.order)
    let answer = try SumMessage(bytes, order: round.order)
    if chance(4) {
      var restarted = try SumParticipant(bytes: sites[site].disk.bytes)
      let actions = try? restarted.step(.request(requestBytes), federation.contexts[site])
      try check(
        actions?.count == 1 && actions?.message == bytes, .savedFirst,
        "\(name) sent \(answer.kind) before its state was on disk")
    }
    switch answer.kind {
    case .join, .refuse: break
    case .share:
      let roster = try Roster(bytes: Array(request.body), order: round.order)
      sites[site].roster = roster
      try check(
        roster.count >= 3 && roster.entries.allSatisfy { $0.name != sybil.map(SumSites.name) },
        .acceptedOnly, "\(name) shared its seeds with \(roster.entries.map(\.name))")
    case .upload:
      try check(sites[site].upload ?? bytes == bytes, .oneUpload, "\(name) made a second upload")
      sites[site].upload = bytes
    case .agree, .open:
      let set = UInt64(bigEndian: Array(request.body), at: 0) ?? 0
      try check(sites[site].signedSet ?? set == set, .oneSet, "\(name) signed a second set")
      sites[site].signedSet = set
      let counted = set.nonzeroBitCount
      let size = sites[site].roster?.count ?? 0
      try check(
        counted >= max(3, twoThirds(of: size)), .acceptedOnly,
        "\(name) signed a set of \(counted) of \(size) participants")
      guard answer.kind == .open else { return }
      let digest = sites[site].roster?.digest
      let agreeing = sites.count { $0.signedSet == set && $0.roster?.digest == digest }
      let needed = counted + counted * (size - counted)
      try check(
        agreeing >= twoThirds(of: size) && answer.body.count == SumLength.seed * needed,
        .neededShares,
        "\(name) gave \(answer.body.count) bytes for \(needed) seeds; \(agreeing) agree"
      )
    }
  }

  func checkAcknowledged(
    _ bytes: [UInt8], from site: Int, in phase: Round.Phase, _ actions: [Round.Action]
  ) throws {
    guard try SumMessage(bytes, order: round.order).kind == .upload else { return }
    let name = SumSites.name(site)
    if acknowledged.insert(site).inserted {
      try check(phase == .uploading, .noLateUpload, "\(name) uploaded while \(phase.rawValue)")
    } else if federation.aggregation == .secure {
      try check(actions.isEmpty, .addedOnce, "a repeated upload of \(name) changed the state")
    }
  }

  func checkOutcome() throws {
    if round.session > 1 { tally("further_sessions") }
    for fault in round.faults {
      tally("named_participants")
      let site = sites.indices.first { SumSites.name($0) == fault.participant }
      try check(site.map { sites[$0].conduct } == .givesWrongShares, .blame, "\(fault)")
    }
    func isVeto(_ objections: Int) -> Bool { objections >= 2 && 3 * objections >= sites.count }
    let honest = sites.filter { $0.conduct == .honest }
    try check(
      round.outcome == .rolledBack
        ? isVeto(sites.count(where: \.objects)) : !isVeto(honest.count(where: \.objects)),
      .veto, "the round is \(round.phase.rawValue); \(round.objectors) object")
    switch round.outcome {
    case nil: try check(false, .progress, "the round is still \(round.phase.rawValue)")
    case .rolledBack: tally("rolled_back")
    case .failed(let error):
      tally("failed")
      try check(
        [.tooFewParticipants, .tooFewAgree, .tooFewShares].contains(error.reason), .exactSum,
        "\(error)")
      try check(honest.count < max(3, twoThirds(of: sites.count)), .progress, "\(error)")
    case .done(let aggregate):
      tally("done")
      try checkResult(aggregate)
    }
  }

  private func checkResult(_ aggregate: Aggregate) throws {
    let counted = sites.indices.filter { aggregate.counted.contains(SumSites.name($0)) }
    try check(
      counted.count >= max(3, twoThirds(of: sessionSize)), .quorum,
      "\(counted.count) of \(sessionSize) participants are counted")
    // A restart loses plain updates, and a participant that has gone does not send its own again.
    let isSecure = federation.aggregation == .secure
    let weights = counted.map { Double(SumSites.statistics(of: $0).weight) }
    let weight = weights.reduce(0, +)
    try check(
      (!isSecure || acknowledged == Set(counted)) && aggregate.statistics.weight == Int(weight),
      .exactSum, "\(counted) are counted, \(acknowledged.sorted()) were acknowledged")
    let updates = counted.map { site -> [Double] in
      let update = sites[site].update.map { Double($0) }
      let norm = update.map { $0 * $0 }.reduce(0, +).squareRoot()
      return update.map { $0 * min(1, Double(round.order.normBound) / norm) }
    }
    for parameter in 0..<Self.parameters {
      let values = updates.map { $0[parameter] }
      let sorted = values.sorted()
      let expected: Double =
        switch federation.aggregation {
        case .secure: zip(values, weights).map { $0 * $1 }.reduce(0, +) / weight
        case .median: (sorted[sorted.count / 2] + sorted[(sorted.count - 1) / 2]) / 2
        case .trimmed(let trim):
          sorted.dropFirst(trim).dropLast(trim).reduce(0, +) / Double(sorted.count - 2 * trim)
        }
      let value = Double(aggregate.mean[parameter])
      try check(abs(value - expected) < 4e-6, .exactSum, "the result is \(value), not \(expected)")
    }
  }
}
