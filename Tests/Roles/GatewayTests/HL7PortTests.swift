import Base
import DaemonSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Gateway

/// Who may send HL7 messages, and what they are answered.
@Suite(.calls) struct HL7PortTests {
  private let outage = RPCError(.unavailable, "no master")

  private func settings(_ text: String) throws -> GatewaySettings {
    try GatewaySettings(
      ConfigurationFile(path: "pacs.toml", text: "dicom_listen = '127.0.0.1:1'\n" + text))
  }

  @Test func thePortIsOffUntilASenderIsListed() async throws {
    try await Hospital.run { #expect($0.gateway.hl7.portNumbers.isEmpty) }
    let listen = "hl7_listen = '127.0.0.1:2'\n"
    for wrong in [
      listen, "hl7_senders = [{name = 'ris', from = ['10.0.0.1']}]",
      listen + "hl7_senders = [{name = 'ris'}]",
      listen + "hl7_senders = [{name = 'R I S', from = ['10.0.0.1']}]",
      listen + "hl7_senders = [{name = 'ris', tls_name = 'ris.example'}]",
      listen + "hl7_senders = [{name = 'ris', from = ['10.0.0.1'], character_set = 'runes'}]",
    ] { #expect(throws: ConfigurationError.self, "\(wrong)") { try settings(wrong) } }
  }

  @Test func aSenderIsKnownByItsAddressItsCertificateOrBoth() throws {
    let settings = try settings(
      """
      hl7_senders = [
        {name = "both", from = ["10.0.0.1"], tls_name = "a.example"},
        {name = "certificate", tls_name = "b.example"},
        {name = "address", from = ["10.0.1.0/24"]},
      ]
      [tls]
      hl7_listen = "127.0.0.1:2"
      certificate_file = "/c"
      key_file = "/k"
      authority_file = "/a"
      """)
    func name(_ host: String, _ certificate: String) -> String? {
      settings.hl7Sender(at: host, hasName: { $0 == certificate })?.name
    }
    #expect(name("10.0.0.1", "a.example") == "both")
    #expect(name("10.0.0.1", "") == nil && name("10.0.0.2", "a.example") == nil)
    #expect(name("10.9.9.9", "b.example") == "certificate")
    #expect(name("10.0.1.7", "") == "address")
  }

  @Test func anUnknownAddressIsTurnedAwayAndCounted() async throws {
    try await Hospital.run(Hospital.hl7(from: "10.0.0.0/8")) { hospital in
      let answers = try await hospital.send(messages: [Sample.result("1", of: "P1")])
      #expect(answers == [])
      await eventually { hospital.state.audit == ["rejected HL7 connection from 127.0.0.1"] }
      let status = hospital.gateway.status.messages
      #expect(status?.rejectedConnections == 1 && status?.received == 0)
    }
  }

  @Test func pipelinedMessagesAreAnsweredInOrderAndUnusedOnesAreOnlyCounted() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      hospital.change { $0.siteError = outage }
      let answers = try await hospital.send(messages: [
        Sample.result("1", of: "P1"), Sample.header("ADT^A01", "2"), "no header",
        Sample.update("3", of: "P1"),
      ])
      #expect(answers.map { $0.prefix(2) } == ["AA", "AA", "AR", "AA"] && answers.last == "AA 3")
      let status = try #require(hospital.gateway.status.messages)
      #expect(status.waiting.map(\.controlID) == ["1", "3"] && status.turnedAway == 1)
      #expect(status.unused == [UnusedMessages(messageType: "ADT^A01", messages: 1)])

      try await hospital.send(messages: (10..<99).map { Sample.header("SIU^S\($0)", "4") })
      let unused = hospital.gateway.status.messages?.unused ?? []
      #expect(unused.count == MessageIntake.maximumTypes + 1)
      #expect(unused.map(\.messages).reduce(0, +) == 90)
    }
  }

  @Test func aMessageBehindAnUnusedOneInItsFrameIsNotAccepted() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      let both = Sample.header("ADT^A01", "1") + Sample.update("2", of: "P1")
      #expect(try await hospital.send(messages: [both]) == ["AE 1"])
      let status = try #require(hospital.gateway.status.messages)
      #expect(status.turnedAway == 1 && status.unused.isEmpty)
    }
  }

  @Test func aFullSpoolAsksForTheMessageAgainAndLeavesRoomForPictures() async throws {
    try await Hospital.run(Hospital.hl7() + "\nspool_mib = 1") { hospital in
      hospital.change { $0.siteError = outage }
      let messages = (1...9).map { Sample.result("\($0)", of: "P1") }
      #expect(try await hospital.send(messages: messages).suffix(2) == ["AA 8", "AR 9"])
      try await hospital.send([slice(1)])
      let large = Sample.result("10", of: "P1", text: String(repeating: "x", count: 1 << 20))
      hospital.change { $0.siteError = nil }
      await eventually { hospital.gateway.status.messages?.waitingCount == 0 }
      #expect(try await hospital.send(messages: [large, messages[8]]) == ["AR 10", "AA 9"])
      await eventually { hospital.state.messages.count == 9 }
    }
  }

  @Test func aMessageThatNeverEndsLosesItsConnectionAndAnIdleOneStays() async throws {
    try await Hospital.run(Hospital.hl7() + "\ntimeout_seconds = 1") { hospital in
      let idle = try PlainClient(port: hospital.hl7Port)
      let endless = try PlainClient(port: hospital.hl7Port)
      endless.send("\u{0B}" + Sample.result("1", of: "P1"))
      #expect(await endless.readToEnd() == "")
      idle.send("\u{0B}\(Sample.result("2", of: "P1"))\u{1C}\r")
      await eventually { hospital.state.messages == ["ris 2"] }
      #expect(hospital.gateway.status.messages?.turnedAway == 1)
      withExtendedLifetime(idle) {}
    }
  }

  @Test func aFrameWithoutAStartOrAnEndIsCounted() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      let messages = (1...3).map { Sample.result("\($0)", of: "P1") }
      let client = try PlainClient(port: hospital.hl7Port)
      client.send("\(messages[0])\u{1C}\r\u{0B}\(messages[1])\u{0B}\(messages[2])\u{1C}\r")
      await eventually { hospital.state.messages == ["ris 3"] }
      #expect(hospital.gateway.status.messages?.turnedAway == 2)
      withExtendedLifetime(client) {}
    }
  }

  @Test func forgottenConnectionsMakeRoomForANewOne() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      let idle = try (0..<HL7Reception.maximumOfSender).map { _ in
        try PlainClient(port: hospital.hl7Port)
      }
      #expect(try await hospital.send(messages: [Sample.result("1", of: "P1")]) == ["AA 1"])
      #expect(await idle[0].readToEnd() == "")
      withExtendedLifetime(idle) {}
    }
  }

  @Test func onlyAFewLargeMessagesAreInMemoryAtATime() async throws {
    try await Hospital.run(Hospital.hl7()) { hospital in
      let port = hospital.gateway.hl7
      for _ in 0..<HL7Reception.maximumLargeMessages { #expect(port.takeLargePlace()) }
      let large = Sample.header("ORU^R01", "1") + String(repeating: "x", count: 3 << 19)
      let small = Sample.result("2", of: "P1")
      let answers = try await hospital.send(messages: [large, small])
      #expect(answers == ["AR 1", "AA 2"])
      port.releaseLargePlace()
      #expect(try await hospital.send(messages: [large]) == ["AA 1"])
      #expect(port.takeLargePlace())
    }
  }
}
