import Messages

/// The keys and size limits of the RPC headers (`MetadataEntry`) that say for which person and for
/// what purpose a call is made.
public enum Attribution {
  public static let personKey = "sfmedir-person"
  public static let purposeKey = "sfmedir-purpose"
  /// The HL7 sender whose messages a gateway passes on. Its name follows ``Identity/isName(_:)``.
  public static let senderKey = "sfmedir-sender"
  public static let maximumPurposeBytes = 200
  static let maximumPersonBytes = 300

  /// Returns `GATEWAY:SENDER`, the name of an HL7 sender in the history and the audit. No member's
  /// name has a colon, so a gateway cannot pose as a member, or as another gateway's sender.
  public static func author(_ gateway: String, sender: String) -> String { "\(gateway):\(sender)" }

  /// Returns the member who has made an author's calls: a sender's gateway, or the author itself.
  public static func member(of author: String) -> String { String(author.prefix { $0 != ":" }) }

  /// Returns the HL7 sender in an author's name, or nil if the author is a member.
  public static func sender(of author: String) -> String? {
    author.firstIndex(of: ":").map { String(author[author.index(after: $0)...]) }
  }
}

extension CallContext {
  /// The person who makes the call, or for whom the calling daemon acts; nil if there is none.
  ///
  /// An owner's or a user's daemon can name such a person in the call's headers, but only a person
  /// of its own site.
  public var person: Identity? {
    guard let caller else { return nil }
    if caller.role.isPerson { return caller }
    return Delegation.isAllowed(to: caller.role) ? claimedPerson : nil
  }

  /// The HL7 sender for which a gateway makes the call. It changes no permission.
  public var sender: String? {
    guard caller?.role == .gateway else { return nil }
    return text(Attribution.senderKey, Attribution.maximumPersonBytes)
      .flatMap { Identity.isName($0) ? $0 : nil }
  }

  /// The name under which the history shows the changes of this call.
  public var author: String? {
    guard let node = caller?.node else { return nil }
    return sender.map { Attribution.author(node, sender: $0) } ?? node
  }

  private var claimedPerson: Identity? {
    guard let caller, let claim = text(Attribution.personKey, Attribution.maximumPersonBytes),
      let person = Identity(uri: claim), person.role.isPerson,
      person.cluster == caller.cluster, person.site == caller.site
    else { return nil }
    return person
  }

  /// Replaces a caller that stands in for a person with that person, so that permissions, budgets
  /// and the audit apply to the person.
  mutating func resolveStandIn(_ permissions: PermissionTable) throws(RPCError) {
    guard let daemon = caller, permissions.needsPerson(method, from: daemon) else { return }
    guard let person = claimedPerson,
      Delegation.rolesStoodIn(by: daemon.role).isSuperset(of: person.roles)
    else {
      throw RPCError(.permissionDenied, "\(daemon.node) must name a person of its site").asRefusal
    }
    caller = person
    standIn = daemon
    if let refusal = permissions.refusal(of: method, to: person) { throw refusal.asRefusal }
  }

  /// The free text in which the caller has stated why it makes the call, or nil if there is none.
  /// It is cut at 200 bytes, and may contain any character.
  public var purpose: String? { text(Attribution.purposeKey, Attribution.maximumPurposeBytes) }

  private func text(_ key: String, _ maximumBytes: Int) -> String? {
    metadata.first { $0.key == key }.map {
      String(decoding: $0.value.prefix(maximumBytes), as: UTF8.self)
    }
  }
}

extension CallOptions {
  /// Adds headers that tell the server for which person the call is made, and why.
  ///
  /// - Parameters:
  ///   - person: the person for whom this daemon acts.
  ///   - purpose: the reason that the person gave, as a free text; nil if there is none.
  public mutating func attribute(to person: Identity, purpose: String?) {
    metadata.append(MetadataEntry(key: Attribution.personKey, value: Array(person.uri.utf8)))
    if let purpose {
      metadata.append(MetadataEntry(key: Attribution.purposeKey, value: Array(purpose.utf8)))
    }
  }

  mutating func attribute(to context: CallContext) {
    guard let caller = context.caller, caller.role.isPerson,
      Delegation.isPassedOn(by: context.method)
    else { return }
    attribute(to: caller, purpose: context.purpose)
  }
}
