import SiteClient
import SiteMessages
import Testing

extension OwnerFixture {
  /// Asks or tells the owner as the officer Eva.
  @discardableResult
  package func retention(_ act: RetentionAct) async throws -> RetentionReply {
    try await called(by: .officer, "eva").site.retention(act)
  }

  @discardableResult
  package func hold(_ name: SubjectTarget.Name, because reason: String = "claim 7") async throws
    -> LegalHold
  {
    let reply = try await retention(.hold(.init(targets: [.init(name: name)], reason: reason)))
    if let failure = reply.outcomes.first?.failure { throw failure.error }
    return try #require(reply.holds.first)
  }
}
