import Messages

/// The metadata that says for whom and why a call is made.
public enum Attribution {
  public static let personKey = "sfmedir-person"
  public static let purposeKey = "sfmedir-purpose"
  public static let maximumPurposeBytes = 200
  static let maximumPersonBytes = 300
}

extension CallContext {
  /// The person who calls, or for whom the caller acts.
  ///
  /// A daemon can act only for a person of its own site.
  public var person: Identity? {
    guard let caller else { return nil }
    if caller.role.isPerson { return caller }
    guard Delegation.isAllowed(to: caller.role),
      let claim = text(Attribution.personKey, Attribution.maximumPersonBytes),
      let person = Identity(uri: claim), person.role.isPerson,
      person.cluster == caller.cluster, person.site == caller.site
    else { return nil }
    return person
  }

  /// The reason that the caller gave. It may contain any character.
  public var purpose: String? { text(Attribution.purposeKey, Attribution.maximumPurposeBytes) }

  private func text(_ key: String, _ maximumBytes: Int) -> String? {
    metadata.first { $0.key == key }.map {
      String(decoding: $0.value.prefix(maximumBytes), as: UTF8.self)
    }
  }
}

extension CallOptions {
  mutating func attribute(to context: CallContext) {
    guard let caller = context.caller, caller.role.isPerson,
      Delegation.isPassedOn(by: context.method)
    else { return }
    metadata.append(MetadataEntry(key: Attribution.personKey, value: Array(caller.uri.utf8)))
    if let purpose = context.purpose {
      metadata.append(MetadataEntry(key: Attribution.purposeKey, value: Array(purpose.utf8)))
    }
  }
}
