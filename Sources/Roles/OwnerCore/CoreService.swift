import Base
import Jobs
import Messages
import RPC
import SiteMessages

/// The methods, rules and workers of the core itself: storing, removing, sharing, objections and
/// listings.
package struct CoreService: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package var commitRules: [any CommitRule] {
    [SettledDoubts(), DiagnosisRule(), PatientRule(), ListCarrier()]
  }

  package var carriers: [any AttachmentCarrier] {
    [ObjectionCarrier(), DoubtCarrier(), LabelCarrier(), ListCarrier()]
  }

  package func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.store) {
      try await owner.link.require($0.context)
      try await StoreStream.answer($0, at: owner)
    }
    router.unary(ImageOwnerMethods.remove, admittedBy: owner) {
      try await Removal.answer($0, restores: false, at: owner, $1)
    }
    router.unary(ImageOwnerMethods.restore, admittedBy: owner) {
      try await Removal.answer($0, restores: true, at: owner, $1)
    }
    router.unary(ImageOwnerMethods.move, admittedBy: owner) {
      try await Sharing.answer($0, at: owner, $1)
    }
    router.unary(ImageOwnerMethods.withhold, admittedBy: owner) {
      try await Withholding($0, at: owner, $1).answer()
    }
    router.streaming(ImageOwnerMethods.listObjections) { call in
      _ = try await call.receiveMessage()
      try await owner.link.require(call.context)
      for patients in try await Withholding.objections(at: owner, call.context).parts(of: 500) {
        try await call.send(Objections(patients: patients))
      }
    }
    router.unary(ImageOwnerMethods.listEntries) { try await listEntries($0, $1) }
    router.unary(ImageOwnerMethods.completeID) { try await owner.listing.complete($0, $1) }
  }

  package func addJobs(to queue: JobQueue) { queue.add(ListCarrier.job(at: owner)) }

  package func start(on workers: Workers) {
    owner.damage.start(on: workers)
    owner.link.start(on: workers, every: .seconds(2)) { [master = owner.master] timeout, _ in
      _ = try await master.unary(
        MasterCloudMethods.listMasters, Empty(), CallOptions(timeout: timeout))
    }
    workers.start(Worker("recent files", every: .seconds(10))) {
      owner.recentFiles.removeExpired()
      return .idle
    }
  }

  package func purge() async throws { owner.recentFiles.removeAll() }

  private func listEntries(_ request: ListEntriesRequest, _ context: CallContext) async throws
    -> ListEntriesReply
  {
    var names: [[UInt8]] = []
    if let target = request.target {
      try await owner.link.require(context)
      switch try await TargetResolver(Draft(at: owner, context)).resolve([target], .samples)[0] {
      case .success(let subjects): names = subjects.map(\.bytes)
      case .failure(let error) where error.reason == .notStored: return ListEntriesReply()
      case .failure(let error): throw error
      }
    }
    return try await owner.listing.page(request, of: names, at: owner.identity.site, context)
  }
}
