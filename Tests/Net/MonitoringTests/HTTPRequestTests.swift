import TestScheduling
import TestSupport
import Testing

@testable import Monitoring

@Suite(.calls) struct HTTPRequestTests {
  private func read(_ text: String, by size: Int = .max) -> HTTPRequestReader.Result? {
    var reader = HTTPRequestReader()
    var rest = Array(text.utf8)[...]
    while !rest.isEmpty {
      let piece = Array(rest.prefix(size))
      rest = rest.dropFirst(size)
      if let result = piece.withUnsafeBytes({ reader.receive($0) }) { return result }
    }
    return nil
  }

  private static let scrape = """
    GET /metrics?a=b HTTP/1.1\r\nHost: mcs-1:9464\r\nAccept-Encoding: gzip\r\n\r\n
    """

  @Test(arguments: [1, 2, 3, 5, 1000]) func aRequestMayComeInPieces(_ size: Int) {
    let expected = HTTPRequest(
      method: "GET", path: "/metrics", fields: ["host": "mcs-1:9464", "accept-encoding": "gzip"])
    #expect(read(Self.scrape, by: size) == .request(expected))
    #expect(read(String(Self.scrape.dropLast()), by: size) == nil)
  }

  @Test(arguments: [
    "GET /metrics\r\n\r\n", "GET  /metrics HTTP/1.1\r\n\r\n", "GET metrics HTTP/1.1\r\n\r\n",
    "GET /metrics HTTP/2\r\n\r\n", " /metrics HTTP/1.1\r\n\r\n", "\r\n\r\n",
    "\u{16}\u{3}\u{1}\r\n\r\n",
  ])
  func otherTextsAreRefused(_ text: String) {
    #expect(read(text) == .refused(.badRequest))
  }

  @Test(arguments: [1, 1000, 100_000]) func endlessFieldsAreRefused(_ size: Int) {
    let text = "GET /metrics HTTP/1.1\r\nA: " + String(repeating: "a", count: 20_000)
    #expect(read(text, by: size) == .refused(.fieldsTooLarge))
  }

  @Test func randomBytesDoNoHarm() {
    let entropy = SeededEntropy.announced()
    for _ in 0..<2000 {
      var reader = HTTPRequestReader()
      for _ in 0..<4 {
        let bytes = entropy.bytes(Int(entropy.uniform(below: 40))).map { byte in
          byte < 128 ? byte : Array("\r\n /GET".utf8)[Int(byte) % 7]
        }
        if bytes.withUnsafeBytes({ reader.receive($0) }) != nil { break }
      }
    }
  }
}
