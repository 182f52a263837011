import Base
import Messages
import SiteMessages
import Terminal
import TestScheduling
import TestSupport
import Testing

@testable import ClusterClient

@Suite(.computes) struct MessageJSONTests {
  @Test func membersHaveTheNamesOfTheSchema() {
    let key = KnownKey(
      kind: .image, version: 2, fingerprint: [0xAB, 1], createdAtMilliseconds: .max)
    #expect(
      JSONObject("key", of: key).line
        == #"{"type":"key","kind":"image","version":2,"fingerprint":"ab01","scope":"","#
        + #""state":"open","created_at_milliseconds":18446744073709551615,"revivals":0}"#)
    #expect(JSONObject(of: QueryReply(content: .summary(QuerySummary()))).keys == ["summary"])
    #expect(JSONObject(of: QueryReply()).keys.isEmpty)
    #expect(ListMastersReply.keys == "masters [{node, address}]")
  }

  @Test func everyMessageSurvivesItsJSON() throws {
    func check<Message: WireMessage>(_: Message.Type, depth: Int) throws {
      for message in Message().extremes(depth: depth) where message.encoded().count < 1000 {
        let json = try JSONValue(parsing: JSONObject(of: message).line)
        #expect(try Message(json: json).encoded() == message.encoded(), "\(json.text)")
      }
    }
    for type in registeredMessageTypes + registeredSiteMessageTypes { try check(type, depth: 1) }
    // Inner messages are in that list too. These have them in a oneof, a list and a plain field.
    try check(QueryReply.self, depth: 2)
    try check(ListMastersReply.self, depth: 2)
    try check(SealedRow.self, depth: 2)
  }

  @Test(arguments: [
    ("[]", "must be an object"), (#"{"kinds":1}"#, "has no field 'kinds'"),
    (#"{"kind":"x"}"#, "kind must be one of"), (#"{"version":-1}"#, "32 bits"),
    (#"{"version":4294967296}"#, "32 bits"), (#"{"fingerprint":"abc"}"#, "hexadecimal"),
    (#"{"scope":"a\u0000"}"#, "a text"), (#"{"scope":null}"#, "a text"),
  ]) func invalidRequestsNameTheField(_ text: String, _ problem: String) throws {
    let failure = #expect(throws: CommandFailure.self) {
      try KnownKey(json: JSONValue(parsing: text))
    }
    #expect(failure?.status == .badInput && failure?.message.contains(problem) == true)
  }

  @Test func onlyOneFieldOfAOneofMayBeGiven() {
    #expect(throws: CommandFailure.self) {
      try QueryReply(json: JSONValue(parsing: #"{"summary":{},"result":{}}"#))
    }
  }
}
