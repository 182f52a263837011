import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing

@testable import SiteClient

@Suite(.computes) struct MessageRunTests {
  /// The Patient IDs of each call, after "R" for results and "A" for announcements.
  private let log = Locked<[String]>([])

  private func message(_ type: String, _ segments: String...) -> HL7Message {
    let header = "MSH|^~\\&|||||20260301||\(type)|1|P|2.5"
    return HL7Message(Array(([header] + segments).joined(separator: "\r").utf8))
  }

  private func result(_ id: String) -> HL7Message {
    message("ORU^R01", "PID|||\(id)", "OBR|1||A\(id)", "OBX|1|TX|x||Cyst.||||||F")
  }

  private func update(_ id: String) -> HL7Message { message("ADT^A08", "PID|||\(id)||New^Name") }

  /// - Parameter failure: the error of each call with a result of this patient.
  private func apply(_ messages: [HL7Message], failure: (id: String, error: RPCError)? = nil) async
    -> [MessageOutcome]
  {
    let calls = MessageRun.Calls(
      label: { changes in
        let ids = changes.flatMap { $0.target?.patientIDs ?? [] }
        if let failure, ids.contains(failure.id) { throw failure.error }
        log.withLock { $0.append("R" + ids.joined(separator: ",")) }
        return changes.map { _ in TargetOutcome(changed: true) }
      },
      announce: { announcements in
        let ids = announcements.flatMap(\.numbers).map(\.id)
        log.withLock { $0.append("A" + ids.joined(separator: ",")) }
        return announcements.map { _ in AnnouncementOutcome(result: .applied) }
      }, read: { $0 })
    return await MessageRun.outcomes(of: messages, by: calls)
  }

  @Test func theCallsDoNotGrowWithTheNumberOfPatients() async {
    let messages = (100..<400).flatMap { [result("\($0)"), update("\($0)"), result("\($0)")] }
    #expect(await apply(messages).allSatisfy { $0 == .applied })
    #expect(log.withLock { $0.map { String($0.prefix(1)) } } == ["R", "A", "R"])
  }

  @Test func aMergeKeepsTheMessagesOfBothPatientsInOrder() async {
    let merge = message("ADT^A40", "PID|||11", "MRG|22")
    _ = await apply([result("22"), merge, result("11"), update("33"), result("33")])
    #expect(log.withLock { $0 } == ["A33", "R22,33", "A11", "R11"])
  }

  @Test func anOutagePostponesAllThatIsLeft() async {
    let gone = RPCError(.unavailable, "gone")
    let messages = [update("11"), result("11"), result("22"), update("22")]
    let outcomes = await apply(messages, failure: ("11", gone))
    #expect(outcomes == [.applied, .postponed(gone), .postponed(gone), .postponed(gone)])
  }

  @Test func theDailyLimitHoldsOnlyThePatientsWhomItConcerns() async {
    let limit = RPCError(.tooManyRemovals, "enough")
    let messages = [result("11"), result("22"), update("11"), update("22")]
    let outcomes = await apply(messages, failure: ("11", limit))
    #expect(outcomes == [.postponed(limit), .applied, .postponed(limit), .applied])
  }

  @Test func aRefusedMessageHoldsNoOther() async {
    let wrong = RPCError(.invalidArgument, "wrong")
    let unused = message("ADT^A01", "PID|||11")
    let messages = [result("11"), result("22"), update("11"), unused, message("ORU^R01")]
    let outcomes = await apply(messages, failure: ("11", wrong))
    #expect(Array(outcomes.prefix(4)) == [.refused(wrong), .applied, .applied, .unused])
    if case .refused = outcomes[4] { return }
    Issue.record("a malformed message has the outcome \(outcomes[4])")
  }
}
