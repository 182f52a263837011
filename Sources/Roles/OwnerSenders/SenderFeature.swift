import OwnerCore
import RPC

/// Answers the questions of uploaders, gateways and mirrors about what is stored or kept out.
package struct SenderFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package func register(on router: inout Router) { StoredCheck.register(on: &router, at: owner) }
}
