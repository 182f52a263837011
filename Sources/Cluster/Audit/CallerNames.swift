import Base
import RPC

/// A cache of the names in entries. Parsing and printing identities takes as long as the write.
final class CallerNames: Sendable {
  struct Names {
    let caller: String
    var person: String
    let site: String
    /// The person for whom the caller claims to act, if it may not.
    var falseClaim: String?
  }

  private struct Key: Hashable {
    let caller: CallerBudgets.Caller
    let standIn: Identity?
    let claim: String?
    let sender: String?
  }

  private static let capacity = 1024
  private let known = Locked<[Key: Names]>([:])

  func names(of context: CallContext) -> Names {
    let claim = context.metadata.first { $0.key == Attribution.personKey }
      .map { String(decoding: $0.value.prefix(300), as: UTF8.self).harmless(300) }
    let key = Key(
      caller: .init(context), standIn: context.standIn, claim: claim, sender: context.sender)
    if let names = known.withLock({ $0[key] }) { return names }
    var names = Names(
      caller: context.standIn?.uri ?? key.caller.name, person: context.person?.uri ?? "",
      site: context.caller?.site ?? "")
    if claim != names.person { names.falseClaim = claim }
    if key.sender != nil { names.person = context.author ?? "" }
    known.withLock { known in
      if known.count >= Self.capacity { known = [:] }
      known[key] = names
    }
    return names
  }
}
