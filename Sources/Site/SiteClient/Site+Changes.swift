import Base
import Messages
import RPC
import SiteMessages

/// Changing what is stored. Each operation takes any number of targets, and returns an outcome for
/// each, in order.
extension Site {
  /// Sets or removes labels.
  ///
  /// - Parameters:
  ///   - verbatim: sets them as given. Otherwise a stronger or later diagnosis stays.
  ///   - preview: returns the outcomes, and changes nothing.
  ///   - importID: the id of the running import to which the changes belong, if any.
  package func label(
    _ changes: [LabelChange], verbatim: Bool = false, preview: Bool = false, importID: [UInt8] = []
  ) async throws -> [TargetOutcome] {
    let method = preview ? ImageOwnerMethods.previewLabels : ImageOwnerMethods.setLabels
    return try await change(method, changes) {
      LabelRequest(command: command.bytes, changes: $0, verbatim: verbatim, importID: importID)
    }
  }

  /// Removes files in a way that can be undone, or restores them.
  package func remove(_ targets: [SubjectTarget], restoring: Bool = false) async throws
    -> [TargetOutcome]
  {
    try await change(restoring ? ImageOwnerMethods.restore : ImageOwnerMethods.remove, targets) {
      RemoveRequest(command: command.bytes, targets: $0)
    }
  }

  package func move(_ targets: [SubjectTarget], to collection: String) async throws
    -> [TargetOutcome]
  {
    try await change(ImageOwnerMethods.move, targets) {
      MoveRequest(command: command.bytes, targets: $0, collection: collection)
    }
  }

  /// Withholds the patients of the targets, or releases them.
  ///
  /// - Parameter onlyStudies: withholds the studies of the targets, but not their patients.
  package func withhold(
    _ targets: [SubjectTarget], _ withheld: Bool = true, onlyStudies: Bool = false
  ) async throws -> [TargetOutcome] {
    try await change(ImageOwnerMethods.withhold, targets) {
      WithholdRequest(
        command: command.bytes, targets: $0, withheld: withheld, onlyStudies: onlyStudies)
    }
  }

  private func change<Request, Item: WireMessage>(
    _ method: Method<Request, ChangeReply>, _ items: [Item], _ request: ([Item]) -> Request
  ) async throws -> [TargetOutcome] {
    var outcomes: [TargetOutcome] = []
    for part in items.calls(sizeBytes: { $0.encodedByteCount }) {
      outcomes += try await change(method, request(part), count: part.count)
    }
    return outcomes
  }

  /// Makes one call that changes stored data. Throws unless the reply has `count` outcomes, because
  /// a missing one must not pass for a success.
  package func change<Request>(
    _ method: Method<Request, ChangeReply>, _ request: Request, count: Int
  ) async throws -> [TargetOutcome] {
    // A patient can have thousands of files.
    let outcomes = try await call(method, request, seconds: 600).outcomes
    guard outcomes.count == count else {
      throw RPCError(.internalError, "expected \(count) results, got \(outcomes.count)")
    }
    return await patients.explained(outcomes)
  }

  /// Returns the ids that an erasure of the target must name, and what its patients stand for.
  /// Throws `SeveralPatients` if they may cover several people.
  package func subjectsToErase(for target: SubjectTarget) async throws -> ErasureSubjects {
    do {
      return try await call(ImageOwnerMethods.findErasureSubjects, target, seconds: 600)
    } catch let error as RPCError { throw await patients.explained(error, of: target) }
  }

  // MARK: History and undo

  /// Returns past changes.
  ///
  /// - Parameter latest: the most entries that the result keeps. It still counts all.
  package func history(_ selection: ChangeSelection, keeping latest: Int = .max) async throws
    -> PastChanges
  {
    // The owner also answers for withheld patients, so first ask whether the case is admitted.
    if purpose != .care, case .id(let id) = selection.target?.name {
      _ = try await mainSeries(of: id)
    }
    return try await changes(ImageOwnerMethods.history, selection, latest)
  }

  /// Returns what an undo of the selected changes would take back. With the `plan` of such a
  /// result, takes it back.
  package func undo(_ selection: ChangeSelection, plan: [UInt8] = [], keeping latest: Int = .max)
    async throws -> PastChanges
  {
    if plan.isEmpty { return try await changes(ImageOwnerMethods.planUndo, selection, latest) }
    return try await changes(
      ImageOwnerMethods.undo, UndoRequest(selection: selection, plan: plan), latest)
  }

  private func changes<Request>(
    _ method: Method<Request, HistoryReply>, _ request: Request, _ latest: Int
  ) async throws -> PastChanges {
    try await stream(method, request, seconds: CallTimeouts.longestSeconds) { call in
      var changes = PastChanges()
      while let reply = try await call.receiveMessage() { changes.add(reply, keeping: latest) }
      return changes
    }
  }
}

extension Array {
  /// Splits the elements, in order, into batches that each fit into one request to the owner's
  /// daemon: at most 1,000 elements and `limit` bytes. `sizeBytes` returns an element's encoded
  /// size; by default only the number of elements counts.
  package func calls(ofBytes limit: Int = 700_000, sizeBytes: (Element) -> Int = { _ in 0 })
    -> [[Element]]
  {
    var parts: [[Element]] = []
    var room = 0
    for element in self {
      let size = sizeBytes(element)
      if parts.last?.count ?? .max >= RowLimits.targets || size > room {
        parts.append([])
        room = limit
      }
      parts[parts.count - 1].append(element)
      room -= size
    }
    return parts
  }
}
