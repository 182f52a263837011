import ArgumentParser
import Base
import ClusterClient
import Messages
import SiteMessages
import Terminal

struct RemoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "rm",
    abstract: "Remove patients, studies, series or files.",
    discussion: """
      Removed files are hidden at once. They can be restored for 14 days (undo_days of the \
      masters) and are erased then; 'sfmedir ls --removed' lists them. A data set that has them \
      keeps them, and still gives them out ('sfmedir dataset list ID'). Erasing sooner takes \
      several officers and ends with a signed receipt. An officer who is no uploader must give \
      whole ids. Slaves destroy the last byte after their own undo_days. Erased files and an \
      erased patient's earlier studies cannot be stored again, until officers lift the erasure. If \
      an id may belong to several people, nothing is removed or erased; give the \
      ids of one person's studies then. A legal hold refuses both, and gives its reason.

      EXAMPLE
        sfmedir rm ef3a5c81d2e1
        sfmedir rm --undo ef3a5c81d2e1
        sfmedir rm --erase --wait --patient 4711

      JSON: a line {"type":"target"} for each id with target, status (removed, unchanged, \
      not_found, failed, not_tried), one of file_id, series_id, study_id and patient_id, files, \
      remark, error, advice, code, reason; then one {"type":"summary"} with removed (files), \
      series, studies, patients, failed, not_tried, command_id. With --undo: restored instead of \
      removed. With --erase: a line {"type":"erased_patient"} for each patient, as in 'sfmedir \
      patient show' but only with the studies that lose files, and with untouched_studies; or else \
      {"type":"no_preview"} with remark. Then a line as in 'sfmedir admin erasure' for each 1000 \
      ids.

      Exit codes: 0 all done; 1 some were not found or failed; 65 an id may belong to several \
      people, or is held; 66 the only id was not found; 69 or 75 no owner or no leader replied to \
      the first call; 75 signatures are missing.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var targets: ListedTargets

  @Flag(help: "Restore a file, or what the last removal took from a series, study or patient.")
  var undo = false
  @Flag(help: "As officers: erase for good, with removed and replaced copies.") var erase = false
  @Option(
    help: ArgumentHelp("With --erase: erase all files and keys of this site.", valueName: "site"))
  var wholeSite: String?
  @Flag(help: "With --erase: delete the shadows that no file has. 'sfmedir status' counts them.")
  var unknownShadows = false
  @OptionGroup var receipt: ReceiptOptions
  @OptionGroup var confirmation: Confirmation

  var waitsForEvents: Bool { receipt.waits || erase && confirmation.asks }

  func validate() throws {
    guard !(undo && erase) else { throw ValidationError("--undo and --erase exclude each other") }
    guard erase || (wholeSite == nil && !unknownShadows && !receipt.waits) else {
      throw ValidationError("--whole-site, --unknown-shadows, --wait and --receipt require --erase")
    }
    guard wholeSite != "" else { throw ValidationError("--whole-site needs the name of a site") }
    if !erase { try targets.requireOne() }
    guard [!targets.isEmpty, wholeSite != nil, unknownShadows].count(where: { $0 }) == 1
    else {
      throw ValidationError("give either ids, --whole-site or --unknown-shadows")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if erase { return try await orderErasure(output) }
    let owner = try await connection.site(.imageOwner, output)
    let command = owner.command
    let named = try await targets.resolved(at: owner, for: undo ? .change : .removal, output)
    return try await (undo ? ChangeBatch.restore : .remove).run(named, as: command, output) {
      try await owner.remove($0, restoring: undo)
    }
  }

  private func orderErasure(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    let requests =
      targets.isEmpty
      ? [
        ErasureOrder(
          site: wholeSite ?? "", wholeSite: wholeSite != nil, unknownShadows: unknownShadows)
      ]
      : try await subjects(in: calls.cluster, output).orders
    for request in requests where !request.subjectIDs.isEmpty {
      try await PatientSheet(output: output).printErasure(of: request.subjectIDs, in: calls.cluster)
      try await calls.cluster.refuseHeld(request)
    }
    if wholeSite == calls.cluster.person.site {
      // The key control entity refuses too, so a site without an owner can be erased.
      do { try await calls.cluster.refuseHeld(requests[0]) } catch {
        if (error as? CommandFailure)?.reason == .underHold { throw error }
      }
    }
    if !targets.isEmpty { try confirmation.ask("order this erasure", output) }
    if requests.count > 1 {
      output.remark(
        "these ids take \(requests.count) erasures; officers sign one after the other")
    }
    var status = ExitStatus.success
    for request in requests {
      let order = try await calls.order([request])
      if receipt.waits {
        output.remark("erasure \(order.number) is ordered, and continues if you interrupt this")
      }
      var options = receipt
      if requests.count > 1 { options.receipt = receipt.receipt.map { "\($0).\(order.number)" } }
      if try await options.show(order.number, isNew: true, calls, output) != .success {
        status = .someFailed
      }
    }
    return status
  }

  /// Resolves the targets to ids. Their order is always the same, so that a repeated command finds
  /// the decision that was signed.
  private func subjects(in cluster: ClusterConnection, _ output: Output) async throws
    -> ErasureOrders
  {
    var orders = ErasureOrders()
    var others = targets
    others.typed.words = []
    for word in targets.typed.words {
      if let id = IDPrefix(word)?.whole, let subject = Subject(id) {
        // Only an owner can tell whether strangers share a patient's id.
        if subject.level == .patient {
          let named = Targets.Named(text: word, target: SubjectTarget(name: .id(id)))
          let found = try await erasedSubjects(of: named, in: cluster)
          // The id of a merged patient stands for the one who has the studies now.
          orders.add(found.subjectIDs.compactMap { Subject($0) }, found.erasedPatients)
          if !found.subjectIDs.isEmpty { continue }
        }
        orders.add([subject])
      } else {
        others.typed.words.append(word)
      }
    }
    if !others.isEmpty {
      try cluster.require(.uploader)
      let owner = try cluster.site(.imageOwner)
      for named in try await others.resolved(at: owner, for: .change, output) {
        let found = try await erasedSubjects(of: named, in: cluster)
        if found.subjectIDs.isEmpty { throw named.explaining(.unknown(named.text)) }
        orders.add(found.subjectIDs.compactMap { Subject($0) }, found.erasedPatients)
      }
    }
    return orders
  }

  /// Returns what an erasure of the target must name. If that may be several people, throws a
  /// failure that lists them.
  private func erasedSubjects(of named: Targets.Named, in cluster: ClusterConnection) async throws
    -> ErasureSubjects
  {
    let owner = try cluster.site(.imageOwner)
    do {
      return try await during(printable(named.text)) {
        try await owner.subjectsToErase(for: named.target)
      }
    } catch var failure as CommandFailure {
      guard failure.reason == .severalPatients else { throw failure }
      failure.advice =
        "nothing was erased; 'sfmedir patient show ID' shows a candidate, and its doubts"
      throw failure
    }
  }
}
