import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// What has become of one HL7 message. No error has a name, a Patient ID or an accession number.
package enum MessageOutcome: Equatable, Sendable {
  /// The message has taken effect, now or before.
  case applied
  /// The message is a repeat, or about somebody who has no pictures or was erased.
  case unchanged
  /// The archive keeps the message until its pictures come.
  case waiting
  /// The archive keeps the announced change until staff decide.
  case doubt
  /// The message has nothing that the archive uses.
  case unused
  /// The message cannot be applied to what is stored now.
  case refused(RPCError)
  /// A passing failure has kept the message, or an earlier one of its patient, from being applied.
  case postponed(RPCError)

  init(_ result: LabelResult, of row: LabelAssignment) {
    guard let error = result.failure else {
      switch result.status {
      case .changed: self = .applied
      case .waiting: self = .waiting
      case .doubt: self = .doubt
      default: self = row.skipped.isEmpty ? .unchanged : .unused
      }
      return
    }
    if error.reason == .instanceErased {
      // Nothing may keep the message of an erased patient.
      self = .unchanged
    } else {
      self = error.refusesMessage ? .refused(error) : .postponed(error)
    }
  }

  /// Of the outcomes of a message's parts, the one with the highest weight stands for all.
  fileprivate var weight: Int {
    switch self {
    case .unused: 0
    case .unchanged: 1
    case .applied: 2
    case .waiting: 3
    case .doubt: 4
    case .refused: 5
    case .postponed: 6
    }
  }
}

extension Site {
  /// Applies the messages that a gateway has received, and returns an outcome for each. Messages
  /// that ids or studies connect apply in order.
  package func apply(_ messages: [HL7Message]) async -> [MessageOutcome] {
    let calls = MessageRun.Calls(
      label: { changes in
        let request = LabelRequest(command: command.bytes, changes: changes)
        return try await call(ImageOwnerMethods.sendResults, request, seconds: 600).outcomes
      },
      announce: { try await announce($0) }, read: { try await readingDocuments(of: $0) })
    return await MessageRun.outcomes(of: messages, by: calls)
  }

  func announce(
    _ announcements: [PatientAnnouncement], isPreview: Bool = false, importID: [UInt8] = []
  ) async throws -> [AnnouncementOutcome] {
    let method =
      isPreview ? ImageOwnerMethods.previewAnnouncements : ImageOwnerMethods.announcePatients
    let request = AnnouncementRequest(
      command: command.bytes, announcements: announcements, importID: importID)
    return try await call(method, request, seconds: 600).outcomes
  }

  /// Returns the results and merges that wait for their pictures, the earliest first.
  package func waitingReports() async throws -> [WaitingReport] {
    let all = try await pages(of: ImageOwnerMethods.listWaitingReports, next: \.next)
    return all.flatMap(\.reports).sorted { $0.receivedAtMilliseconds < $1.receivedAtMilliseconds }
  }

  /// Returns the first of the waiting results and merges that need a person.
  package func troubledReports() async throws -> [WaitingReport] {
    try await call(ImageOwnerMethods.listTroubledReports, Empty(), seconds: 60).reports
  }

  /// Drops waiting results and merges for good. Returns for each id whether it has waited.
  package func dropWaiting(_ ids: [[UInt8]]) async throws -> [Bool] {
    var dropped: [Bool] = []
    for part in ids.calls() {
      let request = DropWaitingRequest(ids: part)
      dropped += try await change(ImageOwnerMethods.dropWaitingReports, request, count: part.count)
        .map(\.changed)
    }
    return dropped
  }
}

extension MessageRun {
  /// Applies messages so that a failure concerns as few of them as possible.
  static func outcomes(of messages: [HL7Message], by calls: Calls) async -> [MessageOutcome] {
    let parts = messages.map { $0.rows { "line \($0)" } }
    var results: ArraySlice<LabelResult>
    do { results = try await apply(parts.flatMap { $0 }, by: calls, .separate)[...] } catch {
      return messages.map { _ in .postponed(RPCError(answering: error)) }
    }
    return parts.map { rows in
      let outcomes = zip(results, rows).map { MessageOutcome($0, of: $1) }
      results.removeFirst(rows.count)
      return outcomes.max { $0.weight < $1.weight } ?? .unused
    }
  }
}

extension RPCError {
  /// Whether a message itself is refused, so that only a change of the archive lets it apply.
  var refusesMessage: Bool {
    reason == .instanceErased
      || [.invalidArgument, .notFound].contains(code) && reason != .tooManyRemovals
  }

  /// Whether no outage explains the error, so that an object or a message may have caused it.
  package var mayBeCausedByItem: Bool { code == .internalError || code == .dataLoss }
}
