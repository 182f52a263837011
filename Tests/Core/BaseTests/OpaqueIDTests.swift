import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct OpaqueIDTests {
  @Test func anIDHasTheLengthOfItsKind() {
    let bytes: [UInt8] = Array(0..<16)
    #expect(CampaignID(bytes)?.bytes == bytes)
    #expect(QueryID(bytes) == nil)
    #expect(QueryID([]) == nil)
    #expect(QueryID(prefixOf: bytes).description == "0001020304050607")
  }
}
