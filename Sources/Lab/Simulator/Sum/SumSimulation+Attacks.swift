import Federation

/// A hostile coordinator. It runs several sessions with the same updates, invites a participant
/// that it made up, proposes different counted sets, and replays and alters its requests.
extension SumSimulation {
  /// The index of the made-up site that the participants have not accepted; nil if the coordinator
  /// is honest.
  var sybil: Int? { isHostile ? sites.count - 1 : nil }

  func attack() throws {
    tally("hostile_rounds")
    for site in sites.indices {
      if let sybil, mutant != .acceptsSybils {
        federation.contexts[site].consent.participants[SumSites.name(sybil)] = nil
      }
      while sites[site].memory.stage == .ordered { try train(site) }
    }
    var requests: [[UInt8]] = []
    for session in 1...3 {
      let chosen = sites.indices.filter { $0 == sybil ? chance(4) : !chance(6) }
      guard chosen.count >= 3 else { continue }
      var puppet = try federation.round(round.order, inviting: chosen)
      puppet.session = session
      // Stopping early leaves participants with the state of an abandoned session.
      for _ in 0..<(chance(4) ? 2 : 5) {
        for site in chosen where puppet.phase != .agreeing {
          guard let request = puppet.request(for: SumSites.name(site)) else { continue }
          requests.append(request)
          guard let answer = try ask(site, .request(request)) else { continue }
          _ = try? puppet.step(.message(from: SumSites.name(site), answer))
        }
      }
      try proposeSets(to: chosen, session: session)
      for var request in requests where chance(4) {
        if chance(2) { request[Int.random(in: request.indices, using: &random)] ^= 1 }
        _ = try ask(Int.random(in: sites.indices, using: &random), .request(request))
      }
    }
  }

  private func proposeSets(to chosen: [Int], session: Int) throws {
    let order = round.order
    let sets = (0..<2).map { _ in ParticipantSet((1...chosen.count).filter { _ in !chance(6) }) }
    var signatures: [[Int: [UInt8]]] = [[:], [:]]
    for (index, site) in chosen.enumerated() {
      for set in chance(4) ? [1, 0] : [0, 1] {
        let request = SumMessage.bytes(
          .agree, order: order, session: session, body: sets[set].bytes)
        guard let answer = try ask(site, .request(request)) else { continue }
        signatures[set][index + 1] = Array(try SumMessage(answer, order: order).body)
      }
    }
    for site in chosen {
      for set in 0..<2 {
        let padding = chance(2) ? signatures[1 - set] : [:]
        var body = sets[set].bytes
        body.append(table: signatures[set].merging(padding) { own, _ in own })
        let request = SumMessage.bytes(.open, order: order, session: session, body: body)
        _ = try ask(site, .request(request))
      }
    }
  }
}
