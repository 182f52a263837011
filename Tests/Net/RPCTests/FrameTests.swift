import Base
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls) struct FrameTests {
  private static func decode(
    _ bytes: [UInt8], cuts: [Int], maximum: Int = 1 << 20
  ) throws(ProtocolViolation) -> [Frame] {
    let sink = CollectedFrames()
    var decoder = FrameDecoder(maximumPayloadBytes: maximum)
    var start = 0
    for end in cuts + [bytes.count] where end > start {
      let piece = Array(bytes[start..<end])
      let result = piece.withUnsafeBytes { buffer in
        Result { () throws(ProtocolViolation) in try decoder.push(buffer, sink) }
      }
      try result.get()
      start = end
    }
    return sink.frames
  }

  /// The example is from docs/formats/wire.md.
  @Test func theHeaderHasTheDocumentedLayout() throws {
    let bytes: [UInt8] = [0, 0, 0, 3, 3, 1, 0, 0, 0, 0, 0, 9, 0xaa, 0xbb, 0xcc]
    let frames = try Self.decode(bytes, cuts: [])
    let header = FrameHeader(payloadBytes: 3, type: .bulk, flags: 1, stream: 9)
    #expect(frames == [Frame(header: header, payload: [0xaa, 0xbb, 0xcc])])
    #expect(header.ends)
    #expect(header.bytes == Array(bytes.prefix(12)))
  }

  @Test func framesDoNotDependOnHowBytesAreSplit() throws {
    let entropy = SeededEntropy.announced()
    for _ in 0..<200 {
      var bytes: [UInt8] = []
      var expected: [Frame] = []
      for stream in 1...Int(1 + entropy.uniform(below: 8)) {
        let payload = entropy.bytes(Int(entropy.uniform(below: 300)))
        let type = FrameType(rawValue: UInt8(entropy.uniform(below: 10)))!
        let header = FrameHeader(
          payloadBytes: payload.count, type: type, flags: UInt8(entropy.uniform(below: 2)),
          stream: UInt32(stream))
        bytes += header.bytes + payload
        expected.append(Frame(header: header, payload: payload))
      }
      let cuts = (0..<entropy.uniform(below: 20)).map { _ in
        Int(entropy.uniform(below: UInt64(bytes.count)))
      }.sorted()
      #expect(try Self.decode(bytes, cuts: cuts) == expected)
    }
  }

  @Test func randomBytesDoNotCrashTheDecoder() {
    let entropy = SeededEntropy.announced()
    for _ in 0..<5000 {
      var bytes = entropy.bytes(Int(entropy.uniform(below: 64)))
      // Make half of the headers valid, so that later checks are reached too.
      if bytes.count > 8, entropy.uniform(below: 2) == 0 {
        bytes[0] = 0
        bytes[1] = 0
        bytes[2] = 0
        bytes[4] %= 10
        bytes[5] &= 1
        bytes[6] = 0
        bytes[7] = 0
      }
      _ = try? Self.decode(bytes, cuts: [], maximum: 1000)
    }
  }

  @Test(arguments: [
    ("sfmedir://hospital/main/scs/scs-1", true), ("sfmedir://hospital/main/scs/scs-1/x", false),
    ("sfmedir://hospital/north/mo/scs-1", true), ("sfmedir://hospital/scs/scs-1", false),
    ("sfmedir://hospital/North/scs/scs-1", false), ("sfmedir://hospital//scs/scs-1", false),
    ("sfmedir://hospital/main/root/scs-1", false), ("sfmedir:///main/scs/scs-1", false),
    ("https://hospital/main/scs/scs-1", false), ("sfmedir://Hospital/main/scs/scs-1", false),
    ("sfmedir://hospital/main/scs/-a", false), ("sfmedir://hospital/main/scs/a\u{0}b", false),
    ("sfmedir://c/main/reader+officer/a", true), ("sfmedir://c/main/officer+reader/a", false),
    ("sfmedir://c/main/mcs+reader/a", false), ("sfmedir://c/main/reader,officer/a", false),
  ])
  func onlyValidIdentitiesAreAccepted(_ uri: String, _ isValid: Bool) {
    #expect((Identity(uri: uri)?.uri == uri) == isValid)
  }

  @Test func nodesOfTheSameNameAtTwoSitesDiffer() throws {
    let main = try #require(Identity(uri: "sfmedir://hospital/main/mo/mo-1"))
    let north = try #require(Identity(uri: "sfmedir://hospital/north/mo/mo-1"))
    #expect((main.node, main.site, main.name) == ("mo-1", "main", "mo-1"))
    #expect((north.node, north.site, north.name) == ("north/mo-1", "north", "mo-1"))
    #expect(Identity(cluster: "hospital", role: .imageOwner, node: "north/mo-1") == north)
    for node in ["main/mo-1", "north/", "/mo-1", "a/b/c", "north/-"] {
      #expect(Identity(cluster: "hospital", role: .imageOwner, node: node) == nil, "\(node)")
    }
  }
}
