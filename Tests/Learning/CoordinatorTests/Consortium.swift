import Base
import Campaigns
import Enrollment
import Federation
import LearningMessages
import Messages
import RPC
import Testing

@testable import Coordinator

/// A campaign with the participants a to g, whose participants run the real protocol in this
/// process.
final class Consortium {
  static let id = [UInt8](repeating: 7, count: 16)
  static let first: [Float] = [1, 2]

  var now = SystemClock().wallMilliseconds()
  var campaign: Campaign
  var enrolled: NodeKeys = [:]
  var results: [UInt32: [Float]] = [:]
  /// Gets each change that must be saved, and may replace the campaign.
  var save: (inout Campaign, [Campaign.Action]) throws -> Void = { _, _ in }
  private var participants: [String: SumParticipant] = [:]
  private var secrets: [String: SecretBytes] = [:]

  /// - Parameter named: the participants in the terms, one letter each.
  init(named: String = "abc", aggregation: String = "median") throws {
    for name in Self.names("abcdefg") {
      let key = SigningKey()
      enrolled[name] = key.publicKey.point
      secrets[name] = key.secret
    }
    campaign = try Campaign(
      CampaignTerms(parsing: Self.terms(named: named, aggregation: aggregation)),
      id: CampaignID(prefixOf: Self.id),
      parameters: Self.first, startedBy: "alice", at: now)
  }

  /// A campaign in its first round.
  static func running(_ letters: String = "abc") throws -> Consortium {
    let consortium = try Consortium(named: letters)
    try consortium.accept(letters, by: letters)
    return consortium
  }

  static func names(_ letters: String) -> [String] { letters.map { String($0) } }

  static func terms(
    _ name: String = "trial", named: String = "abc", aggregation: String = "median"
  ) -> [UInt8] {
    Array(
      """
      {"name":"\(name)","purpose":"p","contact":"c","ends":"2999-12-31","classes":["x","y"],
       "network":{"depths":[1,1,1,1],"dims":[4,4,8,8]},"input_side":32,"bits":16,"begins_with":1,
       "stages":[
        {"name":"one","rounds":2,"local_epochs":1,"server_momentum":0.5,"average_decay":0.9},
        {"name":"two","rounds":1,"local_epochs":1}],
       "aggregation":"\(aggregation)","weight_cap":8,"model_goes_to":"consortium","hours":1,
       "participants":\(names(named))}
      """.utf8)
  }

  var state: CampaignState { campaign.summary.state }
  var round: UInt32 { campaign.summary.round }
  var invited: String { campaign.round?.invited.keys.sorted().joined() ?? "" }
  var outcomes: [RoundResult] { campaign.history.map(\.result) }

  @discardableResult
  func step(_ event: Campaign.Event) throws -> [Campaign.Action] {
    var changed = campaign
    let actions = try changed.step(event, enrolled: enrolled, at: now)
    if actions.contains(.save) { try save(&changed, actions) }
    campaign = changed
    for case .keep(let stage, let result) in actions { results[stage] = result }
    return actions
  }

  func refusal(_ event: Campaign.Event) -> RPCError? {
    do { try step(event) } catch { return RPCError(answering: error) }
    return nil
  }

  func consent(
    of name: String, to letters: String = "abc", in id: [UInt8] = Consortium.id
  ) throws -> ConsentRequest {
    let keys = enrolled.filter { letters.contains($0.key) }
    let text = Consent.text(termsDigest: campaign.terms.digest, participants: keys)
    return ConsentRequest(
      campaign: id,
      participants: keys.sorted { $0.key < $1.key }.map {
        AcceptedParticipant(name: $0, nodeKey: $1)
      },
      signature: try StandardCryptography().sign(text, with: #require(secrets[name])))
  }

  func accept(_ letters: String, by acceptors: String) throws {
    for name in Self.names(acceptors) {
      try step(.consent(from: name, consent(of: name, to: letters)))
    }
  }

  func judge(_ letters: String, objects: Bool = false) throws {
    for name in Self.names(letters) { try step(.judge(from: name, round: round, objects: objects)) }
  }

  /// What a participant sends for its prompt. Its update is always (0.5, -0.25).
  func message(of name: String, for offered: CampaignOrder?) throws -> [UInt8]? {
    guard let offered, !offered.prompt.isEmpty else { return nil }
    let order = try Order(bytes: offered.order)
    let context = SumParticipant.Context(
      name: name, nodeSecret: try #require(secrets[name]),
      consent: Consent(
        campaign: order.campaign, termsDigest: campaign.terms.digest, mode: order.mode,
        minimumParticipants: 3, weightCap: 8, participants: enrolled), entropy: SystemEntropy())
    let statistics = RoundStatistics(
      weight: 8, steps: 1, loss: 1, clean: .init(queries: 4, sum: 3),
      attacked: .init(queries: 0, sum: 0), pictures: [3, 5])
    let events: [SumParticipant.Event] = [
      .order(order),
      .trained(update: order.isClosing ? [] : [0.5, -0.25], statistics: statistics.words),
      .request(offered.prompt),
    ]
    switch try events.flatMap({
      try participants[name, default: SumParticipant()].step($0, context)
    }).last {
    case .send(let bytes), .upload(let bytes): return bytes
    default: return nil
    }
  }

  /// Lets participants answer until the round ends or waits for others.
  func play(_ letters: String? = nil) throws {
    let number = round
    let letters = letters ?? invited
    try judge(letters)
    while round == number,
      let name = campaign.round?.awaited.first(where: { letters.contains($0) }),
      let bytes = try message(of: name, for: campaign.view(for: name).order)
    {
      try step(.message(from: name, round: number, bytes))
    }
  }
}
