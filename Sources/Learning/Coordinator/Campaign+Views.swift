import Federation
import LearningMessages
import Messages
import RPC

/// What callers see of a campaign. The limits keep each reply within one frame.
extension Campaign {
  private static let followedRounds = 8
  private static let listedParticipants = 256
  private static let listedAcceptances = 16

  /// Whether the campaign has begun, and cannot continue until a person acts.
  var needsHelp: Bool {
    summary.state == .halted || (summary.state == .running && summary.round > 0 && round == nil)
  }

  func view(for name: String) -> CampaignView {
    let order = (try? round(summary.round, of: name)).map { round in
      CampaignOrder(
        order: round.order.bytes, stage: summary.stage, position: summary.position,
        isClosing: round.order.isClosing, hasJudged: attendance.judged.contains(name),
        prompt: round.request(for: name) ?? [])
    }
    return CampaignView(
      summary: summary, consentSignature: participants.consent(of: name)?.signature ?? [],
      order: order,
      rounds: hasTakenPart(name) ? history.suffix(Self.followedRounds) : [])
  }

  func description(for caller: Identity, enrolled: NodeKeys) -> CampaignDescription {
    let invited = round != nil || hasEnded ? participants.invited : invitation
    let awaited = round?.awaited ?? []
    let declines = caller.role.isPerson && maySeeRounds(caller) ? declines : []
    let concerned = Set(participants.names + terms.participants)
    let others = Set(enrolled.keys).subtracting(concerned).sorted()
    let names = (Array(concerned) + others).prefix(Self.listedParticipants).sorted()
    var reply = CampaignDescription(summary: summary, terms: terms.bytes)
    for name in names {
      guard let key = enrolled[name] else { continue }
      let hasConsented = participants.key(of: name) == key
      let missing = hasConsented ? participants.missingAcceptances(of: name) : []
      reply.participants.append(
        CampaignParticipant(
          name: name, nodeKey: key, hasConsented: hasConsented, isInvited: invited.contains(name),
          waitsFor: Array(missing.prefix(Self.listedAcceptances)),
          isAwaited: awaited.contains(name),
          declined: declines.first { $0.name == name }?.reason ?? ""))
    }
    if maySeeRounds(caller) {
      reply.rounds = history
      reply.pictures = model.facts.pictures
    }
    return reply
  }

  private func hasTakenPart(_ name: String) -> Bool {
    participants.invited.contains(name) || history.contains { $0.counted.contains(name) }
  }

  /// Returns whether a caller may see the rounds: the people of the main site, the participants
  /// that have taken part, and the people of their sites.
  private func maySeeRounds(_ caller: Identity) -> Bool {
    guard caller.role.isPerson else { return hasTakenPart(caller.node) }
    return caller.site == Identity.mainSite
      || (participants.invited + history.flatMap(\.counted)).contains {
        Identity.site(of: $0) == caller.site
      }
  }
}
