import Base
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

/// What becomes of acknowledged HL7 messages.
@Suite(.calls) struct MessageForwarderTests {
  private let outage = RPCError(.unavailable, "no master")
  private let refusal = RPCError(.invalidArgument, "of another patient")

  private func status(of hospital: Hospital) -> MessageStatus {
    hospital.gateway.status.messages ?? MessageStatus()
  }

  /// Waits until no message waits, and returns the control IDs of the applied ones.
  private func applied(at hospital: Hospital) async -> [String] {
    await eventually { status(of: hospital).waitingCount == 0 }
    return hospital.state.messages.map { String($0.dropFirst("ris ".count)) }
  }

  @Test func messagesKeepTheirOrderAcrossAnOutageAndAPowerFailure() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.siteError = outage }
      try await hospital.send(messages: [
        Sample.result("1", of: "P1"), Sample.update("2", of: "P1"),
      ])
      try await hospital.restart(Hospital.hl7())
      // The earlier messages are locked, and this one must not overtake them.
      try await hospital.send(messages: [Sample.result("3", of: "P1")])
      #expect(hospital.gateway.unsafeFiles.waitingMessages == 3)
      hospital.change { $0.siteError = nil }
      #expect(await applied(at: hospital) == ["1", "2", "3"])
      try await hospital.restart(Hospital.hl7())
      #expect(await applied(at: hospital).count == 3)
      #expect(hospital.gateway.status.spoolBytes == 0)
    }
  }

  @Test func onlyMessagesStopAGatewayOfFormat2() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      // That gateway passes barriers with this ending, and fails at any other.
      func isStopped() -> Bool {
        hospital.disk.paths.contains {
          SpoolEntry(name: $0.lastPathPart) != nil && !$0.hasSuffix("rc.2-or-later_object")
        }
      }
      hospital.change { $0.failures = ["1": refusal, "3.1": refusal] }
      try await hospital.send([slice(1)])
      #expect(hospital.disk.stopsFormerVersion && !isStopped())
      try await hospital.send(messages: [Sample.result("1", of: "P1")])
      #expect(isStopped())
      try await hospital.restart(Hospital.hl7())
      #expect(await applied(at: hospital) == [] && isStopped())
      hospital.change { $0.failures["1"] = nil }
      try await hospital.restart(Hospital.hl7())
      #expect(await applied(at: hospital) == ["1"])
      try await hospital.restart(Hospital.hl7())
      #expect(hospital.disk.stopsFormerVersion && !isStopped())
    }
  }

  @Test func aPostponedMessageHoldsBothSidesOfAMergeAndNoOtherPatient() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.failures["1"] = RPCError(.resourceExhausted, "the daily limit") }
      try await hospital.send(messages: [
        Sample.result("1", of: "P1"), Sample.merge("2", "P1", into: "P2"),
        Sample.result("3", of: "P2"), Sample.result("4", of: "P3"),
      ])
      await eventually { status(of: hospital).waitingCount == 3 }
      #expect(hospital.state.messages == ["ris 4"])
      #expect(hospital.gateway.status.problems.contains { $0.hasSuffix("the daily limit") })
      hospital.change { $0.failures = [:] }
      #expect(await applied(at: hospital) == ["4", "1", "2", "3"])
    }
  }

  @Test func aMessageThatAlwaysBreaksTheOwnerIsRefusedAndItsPatientGoesOn() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.failures["1"] = RPCError(.internalError, "a bug") }
      try await hospital.send(messages: ["1", "2"].map { Sample.result($0, of: "P1") })
      #expect(await applied(at: hospital) == ["2"])
      #expect(status(of: hospital).refused.map(\.reason) == ["a bug"])
    }
  }

  @Test func aRefusedMessageWaitsUntilAPersonRetriesOrDiscardsIt() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.failures = ["1": refusal, "2": refusal] }
      try await hospital.send(messages: ["1", "2", "3"].map { Sample.result($0, of: "P1") })
      #expect(await applied(at: hospital) == ["3"])
      try await hospital.restart(Hospital.hl7())
      #expect(await applied(at: hospital) == ["3"])
      let refused = status(of: hospital).refused
      try #require(refused.count == 2)
      #expect(
        refused[0]
          == SpooledMessage(
            number: refused[0].number, sender: "ris", messageType: "ORU^R01", controlID: "1",
            reason: refusal.message))
      #expect(hospital.gateway.unsafeFiles.refusedMessages == 2)

      hospital.change { $0.failures = [:] }
      let forwarder = hospital.gateway.services.messages
      #expect(forwarder.retry([refused[0].number]) == 1)
      #expect(await applied(at: hospital) == ["3", "1"])
      #expect(try await forwarder.discard([refused[1].number]) == 1)
      try await hospital.restart(Hospital.hl7())
      #expect(await applied(at: hospital) == ["3", "1"])
      #expect(hospital.gateway.status.spoolBytes == 0)
    }
  }

  @Test func messagesAreDiscardedOnlyByNumberAndObjectsNotByAWebServer() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.failures = ["1": refusal, "3.1": refusal] }
      try await hospital.send([slice(1)])
      try await hospital.send(messages: [Sample.result("1", of: "P1")])
      await eventually {
        hospital.gateway.status.refusedObjects == 1 && status(of: hospital).refusedCount == 1
      }
      let object = hospital.gateway.status.refused.map(\.number)
      for numbers in [[], object] {
        #expect(try await hospital.gateway.discard(numbers, withObjects: false) == RefusedCount())
      }
      #expect(try await hospital.gateway.discard([], withObjects: true) == RefusedCount(objects: 1))
      #expect(status(of: hospital).refusedCount == 1)
    }
  }

  @Test func theRefusedMessagesOfOneSenderHideNoOther() async throws {
    try await Hospital.run { hospital in
      let entries = (UInt64(1)...102).map {
        SpoolEntry(number: $0, kind: .message, title: $0 < 102 ? "flood" : "lab", instance: "x")
      }
      hospital.gateway.services.messages.add(entries.map { QueuedMessage($0, nil) })
      await eventually { status(of: hospital).refusedCount == 102 }
      #expect(status(of: hospital).refused.map(\.number) == Array(1...50) + [102])
    }
  }

  @Test func theMessagesOfASenderThatIsNoLongerListedAreNotApplied() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.failures["1"] = RPCError(.resourceExhausted, "the daily limit") }
      try await hospital.send(messages: [Sample.merge("1", "P1", into: "P2")])
      try await hospital.restart()
      hospital.change { $0.failures = [:] }
      #expect(await applied(at: hospital) == [])
      #expect(status(of: hospital).refused.map(\.reason) == ["ris is no longer in [[hl7_senders]]"])
    }
  }

  @Test func aChangeOfThePatientRetriesThatPatientsRefusedMessages() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.failures = ["1": refusal, "2": refusal] }
      try await hospital.send(messages: [
        Sample.result("1", of: "P1"), Sample.result("2", of: "P2"),
      ])
      #expect(await applied(at: hospital) == [])
      hospital.change { $0.failures = [:] }
      try await hospital.send(messages: [Sample.merge("3", "P1", into: "P3")])
      #expect(await applied(at: hospital) == ["3", "1"])
      #expect(status(of: hospital).refused.map(\.controlID) == ["2"])
    }
  }

  @Test func aMessageInAWrongCharacterSetIsKeptUntilTheSettingIsRight() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      let message = Sample.result("1", of: "P1", text: "Kein Erguss, Zwerchfell unauffällig.")
        .replacing("|P|2.5", with: "|P|2.5||||||8859/1")
      #expect(try await hospital.send(messages: [message]) == ["AA 1"])
      #expect(await applied(at: hospital) == [])
      #expect(status(of: hospital).refusedCount == 1)
      try await hospital.restart(Hospital.hl7(more: ", character_set = 'UTF-8'"))
      #expect(await applied(at: hospital) == ["1"])
    }
  }

  @Test func anErasureKeepsAndNamesAMessageThatAlsoConcernsAnotherPatient() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change {
        $0.failures = ["1": refusal, "2": refusal, "3": refusal]
        $0.erasedPatients = ["P1"]
      }
      func more(_ message: String) -> String { String(message.drop { $0 != "\r" }.dropFirst()) }
      try await hospital.send(messages: [
        Sample.result("1", of: "P1") + more(Sample.result("8", of: "P2")),
        Sample.merge("2", "P1", into: "P3") + more(Sample.merge("8", "P4", into: "P5")),
        Sample.result("3", of: "P1") + more(Sample.result("9", of: "P1")),
      ])
      #expect(await applied(at: hospital) == [])
      var bulletin = Bulletin()
      bulletin.erasures = [PendingErasure(number: 1)]
      hospital.gateway.follow(bulletin)
      let remarks = try await hospital.gateway.purge(through: 0)
      #expect(remarks.count == 1 && remarks[0].hasPrefix("2 HL7 messages in its spool name what"))
      #expect(status(of: hospital).refused.map(\.controlID) == ["1", "2"])
    }
  }

  @Test func anErasureTakesWaitingAndRefusedMessagesAndNamesUnreadableOnes() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change {
        $0.failures = ["1": refusal, "2": outage, "3": refusal, "4": refusal]
        $0.erasedPatients = ["P1"]
        $0.doubtfulPatients = ["P4"]
      }
      try await hospital.send(messages: [
        Sample.result("1", of: "P1"), Sample.merge("2", "P1", into: "P2"),
        Sample.result("3", of: "P3"), Sample.result("4", of: "P4"), Sample.header("ADT^A08", "5"),
      ])
      await eventually { status(of: hospital).refusedCount == 4 }
      var bulletin = Bulletin()
      bulletin.erasures = [PendingErasure(number: 1)]
      hospital.gateway.follow(bulletin)
      let remarks = try await hospital.gateway.purge(through: 0)
      try #require(remarks.count == 2)
      #expect(remarks[0].hasPrefix("1 HL7 messages in its spool may be"))
      #expect(remarks[1].hasPrefix("1 HL7 messages in its spool cannot be read"))
      try await hospital.restart(Hospital.hl7())
      #expect(await applied(at: hospital) == [])
      #expect(status(of: hospital).refused.map(\.controlID) == ["3", "4", "5"])

      bulletin.erasures = [PendingErasure(number: 2, wholeSite: true)]
      hospital.gateway.follow(bulletin)
      #expect(try await hospital.gateway.purge(through: 0) == [])
      #expect(hospital.gateway.status.spoolBytes == 0)
    }
  }
}
