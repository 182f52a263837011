import Base
import OwnerCore
import RPC
import SiteMessages

/// Prepares the orders of erasures, removes their traces, and carries what a site keeps out to
/// another cluster. The core refuses what is erased.
package struct ErasureFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package func register(on router: inout Router) {
    router.unary(ImageOwnerMethods.findErasureSubjects, admittedBy: owner) {
      try await ErasedPatients(draft: Draft(at: owner, $1)).subjects(of: $0)
    }
    router.unary(ImageOwnerMethods.exportKeptOut, admittedBy: owner) {
      try await KeptOutTransfer(owner: owner, context: $1).page(after: $0.after)
    }
    router.unary(ImageOwnerMethods.importKeptOut, admittedBy: owner) {
      try await KeptOutTransfer(owner: owner, context: $1)
        .store($0.parts, as: CommandID($0.command))
    }
  }

  package func purge() async throws { try await ErasureTraces(owner: owner).remove() }
}
