import TestScheduling
import Testing
import Transport

@Suite(.calls) struct AddressTests {
  @Test(arguments: [
    ("127.0.0.1:80", "127.0.0.1:80"), ("[::1]:443", "[::1]:443"), ("host:0", "host:0"),
    ("::1:443", nil), ("host", nil), ("host:70000", nil), (":80", nil),
  ])
  func onlyValidAddressesAreAccepted(_ text: String, _ printed: String?) {
    #expect(Address(text)?.description == printed)
  }
}
