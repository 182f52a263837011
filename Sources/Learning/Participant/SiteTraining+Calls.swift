import Base
import Campaigns
import LearningMessages
import Logging
import Messages
import RPC

/// The service `Participant`, which `sfmedir-learn federation` calls.
extension SiteTraining {
  nonisolated func register(on router: inout Router) {
    router.unary(ParticipantMethods.showCampaigns) { request, _ in try await self.show(request.name)
    }
    router.unary(ParticipantMethods.acceptCampaign) { try await self.accept($0, $1) }
    router.unary(ParticipantMethods.leaveCampaign) { try await self.leave($0.name, $1) }
    router.unary(ParticipantMethods.participantStatus) { request, _ in
      try await self.status(of: request.name)
    }
    router.streaming(ParticipantMethods.measureModel) { call in
      let size = try await call.receiveMessage().sizeBytes
      let file = try await call.receiveBulk(
        count: size, maximum: 5 * CampaignTerms.maximumParameters)
      try await call.send(self.measure(model: file))
    }
    router.unary(ParticipantMethods.checkPictures) { request, _ in
      try await self.checkPictures(
        for: request.name.isEmpty ? nil : self.offer(named: request.name).terms)
    }
  }

  private var link: CoordinatorLink { CoordinatorLink(site.coordinator) }

  private func offer(named name: String) async throws -> CampaignOffer {
    let offer = try CampaignOffer(
      await link.call(FederationMethods.describeCampaign, CampaignName(name: name)), named: name)
    try offer.checkOwnKey(site)
    return offer
  }

  private func show(_ name: String) async throws -> ShowCampaignsReply {
    var names = [name]
    if name.isEmpty {
      let all = try await link.call(FederationMethods.listCampaigns, Empty()).campaigns
      // More might not fit into the reply. A campaign with damaged files has no id.
      names = all.filter { !$0.state.isOver && !$0.id.isEmpty }.prefix(8).map(\.name)
    }
    var reply = ShowCampaignsReply(node: site.name)
    for name in names {
      let offer = try await offer(named: name)
      let active = await active
      let accepted = active?.isFor(offer) == true ? active?.consent.keys : nil
      reply.campaigns.append(offer.shown(accepted: accepted ?? [:]))
    }
    return reply
  }

  private var active: Participant? {
    get async { await current?.isActive == true ? current : nil }
  }

  private func accept(_ request: AcceptCampaignRequest, _ context: CallContext) async throws
    -> AcceptCampaignReply
  {
    let offer = try await offer(named: request.name)
    let consent = try offer.consent(to: request, site)
    let terms = offer.terms
    let names = consent.participants.map(\.name)
    context.audit(
      detail: "\(terms.name), terms \(terms.digest.hex), code \(offer.code),"
        + " with \(names.joined(separator: ", "))")
    var pictures = try await checkPictures(for: terms)
    try offer.checkSuits(pictures)
    // Paths may name patients, and the record outlives the campaign.
    pictures.firstUnreadable = []

    let pass = try await consentChanges.enter()
    defer { pass.leave() }
    if let active = await active, !active.isFor(offer) {
      throw RPCError(
        .otherCampaign,
        "\(site.name) has accepted other terms, named \(active.terms.name);"
          + " run 'sfmedir-learn federation leave' first")
    }
    // A leave that the coordinator has not received would not be sent after the new consent.
    if await active == nil { try await current?.leave() }
    await current?.stop()
    do {
      try await link.call(FederationMethods.consent, consent)
      let status = MembershipStatus(
        name: terms.name, participation: .active, acceptedBy: context.identity.node,
        participants: names, pictures: pictures, summary: offer.summary)
      try await store(status, terms, consent)
    } catch {
      await current?.start()
      throw error
    }
    await current?.start()
    return AcceptCampaignReply(termsDigest: terms.digest, participants: names, pictures: pictures)
  }

  /// Saves a consent, and makes it the current campaign. A new consent to the same campaign keeps
  /// its history, and its last round in the sum's file.
  private func store(_ new: MembershipStatus, _ terms: CampaignTerms, _ consent: ConsentRequest)
    async throws
  {
    let earlier = try records()
    var status = new
    let former = earlier.last { $0.consent?.campaign == consent.campaign }
    status.rounds = former?.status?.rounds ?? []
    status.spentRound = former?.status?.spentRound ?? 0
    // The newest record is the current one, even if the clock was set back.
    status.acceptedAtMilliseconds = max(
      site.clock.wallMilliseconds(), (earlier.last?.acceptedAt ?? 0) + 1)
    let runningSeed = await active?.seed
    // Leaving wipes the trainer's files, so the same seed would repeat an earlier update.
    let configuredSeed: UInt64? = former == nil ? site.settings.seed : nil
    let seed = runningSeed ?? configuredSeed ?? site.entropy.uniform(below: .max)
    let participant = try Participant(
      StoredMembership(
        status: status, terms: terms.bytes, consent: consent, seed: seed,
        isRecorded: former?.isRecorded ?? true), site)
    if runningSeed == nil { try await participant.trainer.wipe() }
    try await participant.save()
    current = participant
    await participant.log(.notice, "terms accepted", ["by": "\(status.acceptedBy)"])
  }

  private func leave(_ name: String, _ context: CallContext) async throws -> MembershipStatus {
    let pass = try await consentChanges.enter()
    defer { pass.leave() }
    if let current, name.isEmpty || name == current.terms.name {
      context.audit(detail: current.terms.name)
      try await current.leave()
    }
    return try await status(of: name)
  }
}

extension Participant {
  fileprivate nonisolated func isFor(_ offer: CampaignOffer) -> Bool {
    consent.campaign == offer.summary.id && terms.digest == offer.terms.digest
  }
}
