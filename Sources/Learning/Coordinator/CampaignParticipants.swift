import Campaigns
import Federation
import LearningMessages
import Messages
import RPC

/// Node keys by the names of participants.
typealias NodeKeys = [String: [UInt8]]

/// Who has consented to a campaign, and whom each of them accepts.
struct CampaignParticipants: Equatable, Sendable {
  private struct Entry: Equatable {
    let consent: ConsentRequest
    /// The keys that this participant has accepted. Invariant: they include its own.
    let accepted: NodeKeys

    init(_ consent: ConsentRequest) {
      self.consent = consent
      accepted = Dictionary(consent.participants.map { ($0.name, $0.nodeKey) }) { first, _ in first
      }
    }
  }

  private var entries: [String: Entry] = [:]
  /// The participants of the last order that have not left since.
  var invited: [String] = []

  init(_ stored: StoredConsents = StoredConsents()) {
    for participant in stored.consents {
      entries[participant.name] = participant.consent.map(Entry.init)
    }
    invited = stored.invited
  }

  var stored: StoredConsents {
    StoredConsents(
      consents: names.map { StoredConsent(name: $0, consent: consent(of: $0)) }, invited: invited)
  }

  var names: [String] { entries.keys.sorted() }

  func consent(of name: String) -> ConsentRequest? { entries[name]?.consent }

  func key(of name: String) -> [UInt8]? { entries[name]?.accepted[name] }

  /// Checks and stores a participant's consent. `key` is the participant's key in the register.
  mutating func add(
    _ consent: ConsentRequest, of name: String, key: [UInt8], to terms: CampaignTerms
  ) throws(RPCError) {
    let participants = consent.participants
    guard participants.count <= Order.maximumParticipants,
      participants.allSatisfy({ Identity.isNodeName($0.name) && $0.nodeKey.count == key.count }),
      zip(participants, participants.dropFirst()).allSatisfy({ $0.name < $1.name }),
      participants.contains(AcceptedParticipant(name: name, nodeKey: key))
    else {
      throw RPCError(
        .badConsent,
        "a consent has the names and keys of at most \(Order.maximumParticipants) participants in "
          + "ascending order, and \(name) with its registered key is one of them")
    }
    let entry = Entry(consent)
    let text = Consent.text(termsDigest: terms.digest, participants: entry.accepted)
    guard StandardCryptography().isValid(consent.signature, for: text, nodeKey: key) else {
      throw FederationError(.badSignature, "\(name) has not signed these terms").rpcError
    }
    // Other participants cannot take the places of those that the terms name.
    guard Set(names + terms.participants + [name]).count <= Order.maximumParticipants else {
      throw RPCError(.campaignFull, "a campaign takes \(Order.maximumParticipants) participants")
    }
    entries[name] = entry
  }

  mutating func remove(_ name: String) {
    entries[name] = nil
    invited.removeAll { $0 == name }
  }

  /// The participants that have not accepted this participant with its key.
  func missingAcceptances(of name: String) -> [String] { names.filter { !accepts($0, name) } }

  /// Chooses participants that have all accepted one another.
  ///
  /// - Parameter preferred: the participants that are chosen first, so that no number of newcomers
  ///   can displace them.
  func invitation(preferring preferred: [String]) -> [String] {
    let core = withoutConflicts(names.filter(preferred.contains))
    let newcomers = names.filter { name in
      !core.contains(name) && core.allSatisfy { agree($0, name) }
    }
    return (core + withoutConflicts(newcomers)).sorted()
  }

  private func accepts(_ participant: String, _ other: String) -> Bool {
    entries[participant]?.accepted[other] == key(of: other)
  }

  private func agree(_ one: String, _ other: String) -> Bool {
    accepts(one, other) && accepts(other, one)
  }

  /// Removes the participant with the most conflicts until none is left. In a tie it removes the
  /// one that refuses, so a single participant cannot expel another.
  private func withoutConflicts(_ names: [String]) -> [String] {
    var rest = names
    while true {
      let ranks = rest.map { name in
        (rest.count { !agree(name, $0) }, rest.count { !accepts(name, $0) }, name)
      }
      guard let (conflicts, _, name) = ranks.max(by: <), conflicts > 0 else { return rest }
      rest.removeAll { $0 == name }
    }
  }
}

extension FederationError: RPCErrorConvertible {
  public var rpcError: RPCError {
    // A participant's signature is only a part of its message, so a bad one is an invalid argument.
    // An officer's bad signature has another status.
    RPCError(reason == .badSignature ? .invalidArgument : reason.status, text, reason: reason)
  }
}
