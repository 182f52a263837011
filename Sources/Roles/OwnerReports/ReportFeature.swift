import Jobs
import OwnerCore
import RPC
import SiteMessages

/// Sets labels and reports. It keeps the reports that arrive before their studies, those whose
/// studies go to another person, and the former ones under a legal hold.
package struct ReportFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package var commitRules: [any CommitRule] {
    [WaitingReportRule(), UndoneStatementRule(), HeldReportRule(), UndoneReportRule()]
  }

  package var carriers: [any AttachmentCarrier] { [StatementCarrier()] }
  package var doubtHandlers: [any DoubtHandler] { [StatementDoubts()] }

  package func register(on router: inout Router) {
    router.unary(ImageOwnerMethods.setLabels) {
      try await LabelCall.answer($0, isPreview: false, at: owner, $1)
    }
    router.unary(ImageOwnerMethods.previewLabels) {
      try await LabelCall.answer($0, isPreview: true, at: owner, $1)
    }
    router.unary(ImageOwnerMethods.readReport) {
      ReportText(text: try await owner.text(ofReport: $0, $1))
    }
    router.streaming(ImageOwnerMethods.readDocument) { try await owner.readDocument($0) }
    router.unary(ImageOwnerMethods.listWaitingReports, admittedBy: owner) {
      try await WaitingList(owner: owner, context: $1).page(after: $0.after)
    }
    router.unary(ImageOwnerMethods.listTroubledReports, admittedBy: owner) {
      try await WaitingList(owner: owner, context: $1).troubled()
    }
    router.unary(ImageOwnerMethods.dropWaitingReports, admittedBy: owner) {
      try await WaitingList(owner: owner, context: $1).drop($0.ids)
    }
    router.unary(ImageOwnerMethods.sendResults) {
      try await LabelCall.answer(results: $0, at: owner, $1)
    }
  }

  package func describe(in status: inout NodeStatusReply, _ context: CallContext) async {
    guard !status.master.isEmpty else {
      status.reportsProblem = "no master answers"
      return
    }
    do {
      // The status must not wait for a slow master.
      try await WaitingList(owner: owner, context: .background(seconds: 2)).count(into: &status)
    } catch {
      status.reportsProblem = "\(error)"
    }
  }

  package func addJobs(to queue: JobQueue) {
    queue.add(WaitingReports(owner: owner).job())
    queue.add(KeptSweep(owner: owner).job())
    queue.add(Backfill.reports.job(at: owner))
  }

  package func purge() async throws {
    try await WaitingReports(owner: owner).settleAll()
    try await KeptSweep(owner: owner).run()
  }
}
