import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct HL7MessageTests {
  private func answer(_ frame: [UInt8], _ answer: HL7Header.Answer) -> [String] {
    let bytes = HL7Header(frame).acknowledgement(answer, controlID: "9", unixSeconds: 1_772_452_805)
    return (bytes ?? []).split(separator: 13).map { String(decoding: $0, as: UTF8.self) }
  }

  @Test func anAcknowledgementGoesBackToTheSenderWithoutPatientData() {
    let frame = hl7Message("ADT^A08^ADT_A01", ["PID|||7||Albers"], rest: "X1|P|2.5.1||||||8859/1")
    let header = "MSH|^~\\&|ARCHIVE|SOUTH|RIS|NORTH|20260302120005+0000||ACK^A08^ACK|9|P|2.5.1"
    #expect(answer(frame, .accepted) == [header + "||||||8859/1", "MSA|AA|X1"])
    let refusal = answer(frame, .refused(HL7Error(line: 2, rule: "no '|'")))
    let error = "ERR|||207^Application internal error^HL70357|E||||no '\\F\\'"
    #expect(Array(refusal.dropFirst()) == ["MSA|AE|X1|no '\\F\\'", error])
  }

  @Test func anAcknowledgementHasTheSendersDelimitersAndVersion() {
    let frame = Array("MSH#*~\\$#RIS######ORU*R01#7#P#2.3".utf8)
    let expected = [
      "MSH#*~\\$###RIS##20260302120005+0000##ACK*R01#9#P#2.3",
      "MSA#AR#7#full", "ERR#***207$Application internal error$HL70357",
    ]
    #expect(answer(frame, .unavailable("full")) == expected)
  }

  @Test(arguments: [
    ("|", ["AA", "AE", "AR"]), ("AL|NE", ["CA", "CE", "CE"]), ("AL|AL", ["CA", "CE", "CE"]),
    ("NE|AL", ["AA", "AE", "AR"]), ("NE|NE", ["", "", ""]), ("ER|NE", ["", "CE", "CE"]),
    ("SU|NE", ["CA", "", ""]), ("NE|ER", ["", "AE", "AR"]), ("NE|", ["AA", "AE", "AR"]),
  ])
  func theModesDecideTheCode(modes: String, codes: [String]) {
    let frame = hl7Message("ORU^R01", [], rest: "1|P|2.5|||\(modes)")
    let answers: [HL7Header.Answer] = [
      .accepted, .refused(HL7Error(line: 1, rule: "wrong")), .unavailable("full"),
    ]
    let lines = answers.map { answer(frame, $0).dropFirst().first ?? "" }
    #expect(lines.map { String($0.dropFirst(4).prefix(2)) } == codes)
  }

  @Test(arguments: [
    ("", "MSA|AR||", "100"), ("PID|||7||Albers", "MSA|AR||", "100"), ("MSH|", "MSA|AR||", "102"),
    ("MSH|^^^^|||||||ORU^R01|5", "MSA|AR|5|", "102"), ("MSH|^~\\&||||||||5", "MSA|AR|5|", "101"),
    ("MSH|^~\\&|||||||ADT^A40|5|T|2.5", "MSA|AR|5|", "202"),
    ("MSH|^~\\&|||||||ORU^R01|5|D|2.5|||AL", "MSA|CR|5|", "202"),
  ])
  func aBrokenHeaderAndTrainingAreRejected(text: String, start: String, code: String) throws {
    let frame = Array(text.utf8)
    let defect = try #require(HL7Header(frame).defect)
    let lines = answer(frame, .refused(defect))
    try #require(lines.count == 3)
    #expect(lines[1].hasPrefix(start) && lines[2].hasPrefix("ERR|||\(code)^"))
    #expect(!lines.joined().contains("Albers") && HL7Message(frame).content == .malformed(defect))
  }

  @Test func theHeaderAndThePatientOfAMalformedMessageAreKnown() {
    let message = HL7Message(hl7Message("ADT^A40", ["PID|||7||M"]) + [0xFC] + Array("\rMRG|8".utf8))
    #expect(message.rule.contains("character set") && message.orderingKeys == ["7", "8"])
    #expect(message.header.name == "ADT^A40" && message.header.kind == .patientChange)
    #expect(message.header.controlID == "1" && message.header.defect == nil)
  }

  @Test(arguments: ["ADT^A01", "ORM^O01", "SIU^S12", "ACK"])
  func anUnusedTypeIsNotReadAtAll(type: String) {
    let message = HL7Message(hl7Message(type, ["PID|||7"], rest: "1|T|2.5") + [0xFF])
    #expect(message.content == .unused("SFMedIR does not use messages of \(type)"))
    #expect(message.patients == [])
  }

  @Test func aMalformedMessageOfAFileFailsAlone() throws {
    let good = hl7Result(["OBX|1|TX|R||Tear."])
    let frames = [good, good + [0xFF], hl7Message("ORU^R01", ["OBX|1|TX|R||Tear."]), good]
    let framed = frames.flatMap { (frame: [UInt8]) -> [UInt8] in [0x0B] + frame + [0x1C, 13] }
    let file = Array("FHS|^~\\&\rBHS|^~\\&\r".utf8) + framed + Array("BTS|4\rFTS|1".utf8)
    let messages = try HL7Message.all(in: file)
    #expect(messages.map(\.rule.isEmpty) == [true, false, false, true])
    #expect(
      messages.map(\.line) == [3, 6, 9, 11] && messages.last?.digest == HL7Message(good).digest)
    #expect(HL7Message(framed).rule == "a frame must have exactly one message")
  }

  @Test func aResentMessageKeepsItsDigestIfItsEventHasATime() {
    func digest(_ event: String, name: String = "Albers", at time: String, id: Int) -> [UInt8] {
      let segments = ["EVN|A08|\(event)", "PID|||7||\(name)"]
      return HL7Message(hl7Message("ADT^A08", segments, at: time, rest: "\(id)|P|2.5")).digest
    }
    let first = digest("202603021100", at: "202603021200", id: 1)
    #expect(digest("202603021100", name: "Albers||\r\n", at: "202603021300", id: 2) == first)
    #expect(digest("202603021100", name: "Lind", at: "202603021200", id: 1) != first)
    #expect(digest("", at: "202603021200", id: 1) == digest("", at: "202603021200", id: 2))
    #expect(digest("", at: "202603021200", id: 1) != digest("", at: "202603021300", id: 1))
  }

  @Test func timesFollowTheirZones() throws {
    let summer = try #require(HL7Time("20261025023000+0200"))
    let winter = try #require(HL7Time("202610250210+0100"))
    #expect(summer < winter && winter.text == "20261025021000" && winter.hasZone)
    #expect(HL7Time("19700101000001.25")?.microseconds == 1_250_000)
    #expect(HL7Time("19700101-0100")?.microseconds == 3_600_000_000)
    #expect(HL7Time("20260230") == nil)
  }

  @Test func damagedMessagesNeverTrap() {
    var random = SplitMix64(seed: 1)
    let letters = Array("|^~\\&<>{}\"=\r019-".utf8) + [0xFF]
    for round in 0..<1200 {
      var file = HL7Fuzz.seeds[round % HL7Fuzz.seeds.count]
      for _ in 0..<3 {
        let index = Int.random(in: file.indices, using: &random)
        file[index] = letters[Int.random(in: letters.indices, using: &random)]
      }
      if round.isMultiple(of: 5) { file.removeLast(Int.random(in: file.indices, using: &random)) }
      _ = HL7Fuzz.accepts(file)
    }
    #expect(HL7Fuzz.seeds.allSatisfy { HL7Fuzz.accepts($0) })
  }
}
