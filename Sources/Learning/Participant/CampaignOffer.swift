import Base
import Campaigns
import Federation
import LearningMessages
import Messages
import RPC

/// A campaign as the coordinator describes it, checked. A person consents to exactly this.
struct CampaignOffer: Sendable {
  let summary: CampaignSummary
  let terms: CampaignTerms
  /// Invariant: the names are valid and ascend, and each key has 65 bytes.
  private let enrolled: [CampaignParticipant]

  init(_ description: CampaignDescription, named name: String) throws {
    func invalid(_ cause: String) -> RPCError {
      RPCError(.internalError, "the coordinator describes the campaign wrongly: \(cause)")
    }
    do { terms = try CampaignTerms(parsing: description.terms) } catch { throw invalid("\(error)") }
    guard let summary = description.summary, summary.id.count == 16, terms.name == name else {
      throw invalid("it has another name or no id")
    }
    self.summary = CampaignSummary(id: summary.id, name: name, state: summary.state)
    enrolled = description.participants.sorted { $0.name < $1.name }
    guard enrolled.count <= 256, Set(enrolled.map(\.name)).count == enrolled.count,
      Set(enrolled.map(\.nodeKey)).count == enrolled.count,
      enrolled.allSatisfy({ Identity.isNodeName($0.name) && $0.nodeKey.count == 65 })
    else { throw invalid("a name or key of a participant is invalid or repeated") }
  }

  /// The code with which a person confirms these terms and keys. The coordinator chooses all that
  /// is hashed, so the code must resist collisions.
  var code: String {
    let text = Consent.text(
      termsDigest: terms.digest,
      participants: Dictionary(enrolled.map { ($0.name, $0.nodeKey) }) { $1 })
    return Array(sha256(summary.id + text).prefix(24)).hex
  }

  func shown(accepted: [String: [UInt8]]) -> ShownCampaign {
    let rows = enrolled.map {
      ShownParticipant(
        name: $0.name, fingerprint: Consent.fingerprint(of: $0.nodeKey),
        isAccepted: accepted[$0.name] == $0.nodeKey, hasConsented: $0.hasConsented)
    }
    return ShownCampaign(state: summary.state, terms: terms.bytes, participants: rows, code: code)
  }

  /// Throws if the coordinator has another key for this node. Otherwise the person would confirm a
  /// false fingerprint to the other sites.
  func checkOwnKey(_ site: TrainingSite) throws {
    guard enrolled.first(where: { $0.name == site.name })?.nodeKey == site.nodeKey else {
      throw RPCError(
        .otherKey,
        "the coordinator does not list \(site.name) with its key; inform the officers")
    }
  }

  /// Signs the consent that a person asks for.
  func consent(to request: AcceptCampaignRequest, _ site: TrainingSite) throws -> ConsentRequest {
    guard request.code == code else {
      throw RPCError(
        .notAsShown,
        "the code does not fit the present terms and keys; run 'sfmedir-learn federation "
          + "show' again"
      )
    }
    guard !summary.state.isOver, site.clock.wallMilliseconds() < terms.endsAtMilliseconds else {
      throw RPCError(.campaignEnded, "the campaign \(terms.name) is over")
    }
    let chosen =
      [request.participants, terms.participants].first { !$0.isEmpty } ?? enrolled.map(\.name)
    let names = Set(chosen + [site.name])
    if let unknown = names.subtracting(enrolled.map(\.name)).min() {
      throw RPCError(
        .noSuchParticipant,
        "\(unknown.shortened(toBytes: 130)) is not among the participants that were shown")
    }
    let fewest = terms.minimumParticipants(accepted: 0)
    guard names.count >= fewest, names.count <= CampaignTerms.maximumParticipants else {
      throw RPCError(
        .participantCount,
        "the terms need \(fewest) to \(CampaignTerms.maximumParticipants) participants,"
          + " not \(names.count)")
    }
    var consent = ConsentRequest(campaign: summary.id)
    consent.participants = enrolled.filter { names.contains($0.name) }.map {
      AcceptedParticipant(name: $0.name, nodeKey: $0.nodeKey)
    }
    consent.signature = try StandardCryptography().sign(
      Consent.text(termsDigest: terms.digest, participants: consent.keys), with: site.nodeSecret)
    return consent
  }

  /// Throws if this site would harm the campaign. A site with too few pictures may accept and wait.
  func checkSuits(_ pictures: SitePictures) throws {
    guard pictures.hasOneClass, pictures.obstacle.isEmpty, !terms.admitsOneClassSites else {
      return
    }
    throw RPCError(
      .unsuitableTerms,
      "nearly all pictures of this site are of one class, so each stage of the terms must have"
        + " local_steps of at most \(CampaignTerms.maximumStepsWithOneClass)")
  }
}
