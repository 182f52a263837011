import OwnerCore
import RPC

/// Keeps the rules of retention and the legal holds, and lists the studies that are due.
package struct RetentionFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package var commitRules: [any CommitRule] { [HoldRule(), ExpiryRule()] }

  package var carriers: [any AttachmentCarrier] { [HoldCarrier()] }

  package func register(on router: inout Router) { RetentionCall.register(on: &router, at: owner) }
}
