import Base
import Inference
import Similarity
import TestScheduling
import Testing

/// A model whose outputs are its inputs. `make check WHAT=search` has a real server.
private final class EchoServer: Sendable {
  /// Changes the text of each answer.
  let spoil = Locked<@Sendable (String) -> String>({ $0 })
  let lastInput = Locked<[String]>([])

  func encoder(
    input: String = "[-1,1,32,32]", type: String = "UINT8", output: String = "[1,1024]",
    url: String = "https://gpu:8080/v2/models/echo", replacing earlier: [UInt8] = []
  ) throws -> ServedEncoder {
    try ServedEncoder(url: url, replacing: earlier) { [self] _, body, _ in
      guard let body,
        case .array(let data) = JSONObject(parsing: body)?.objects("inputs")?[0]["data"]
      else {
        let tensor = #"{"name":"x","datatype":"\#(type)","shape":\#(input)}"#
        return (200, Array(#"{"inputs":[\#(tensor)],"outputs":[{"name":"y"}]}"#.utf8))
      }
      lastInput.withLock { $0 = data.map(\.text) }
      let text =
        #"{"outputs":[{"name":"y","shape":\#(output),"data":\#(JSONValue.array(data).text)}]}"#
      return (200, Array(spoil.withLock { $0 }(text).utf8))
    }
  }
}

@Suite(.computes) struct ServedEncoderTests {
  private let server = EchoServer()
  private let planes: [UInt8] = [0, 51, 255].flatMap { repeatElement($0, count: 1024) }

  @Test func theInputHasTheLayoutOfTheModel() throws {
    _ = try server.encoder(input: "[1,32,32,3]", type: "FP32", output: "[1,3072]").encode(
      planes, seconds: 1)
    #expect(server.lastInput.withLock { $0 }.prefix(4).map { Double($0) } == [0, 0.2, 1, 0])
    _ = try server.encoder().encode(planes, seconds: 1)
    #expect(server.lastInput.withLock { $0 } == Array(repeating: "51", count: 1024))
    for input in ["[1,2,32,32]", "[1,3,32,64]", "[8,3,32,32]", "[1,3,9999,9999]", "[]"] {
      #expect(throws: InferenceError.self) { try server.encoder(input: input) }
    }
  }

  @Test(arguments: [("[1,1024]", false), ("[1,256,2,2]", true), ("[1,32,32]", true)])
  func featureMapsAndTokensHavePatches(output: String, hasPatches: Bool) throws {
    #expect(try server.encoder(output: output).encode(planes, seconds: 1).hasPatches == hasPatches)
  }

  @Test(arguments: [
    #""data":[NaN,"#, #""data":[null,"#, #""data":[1e39,"#, #""data":["#, #""data":[9000,"#,
    #""x":[0,"#,
  ])
  func aChangedOrBrokenModelIsNoticed(start: String) throws {
    let encoder = try server.encoder()
    server.spoil.withLock { $0 = { $0.replacing(/"data":\[\d+,/, with: start) } }
    #expect(throws: InferenceError.self) { try encoder.verify(seconds: 1) }
  }

  @Test func aModelThatKeepsOneTestPictureIsNoticed() throws {
    let encoder = try server.encoder()
    let kept = EncoderCalibration.input(0, side: 32)[1024..<2048].map(String.init)
    server.spoil.withLock {
      $0 = { [server] text in
        server.lastInput.withLock { $0 } == kept
          ? text : text.replacing(/"data":\[\d+,/, with: #""data":[9000,"#)
      }
    }
    for _ in 0..<3 {
      #expect(throws: InferenceError.modelChanged) { try encoder.verify(seconds: 1, isQuick: true) }
    }
  }

  @Test(arguments: [
    ("localhost:8080", true), ("127.0.0.1", true), ("127.1.2.3:80", true), ("[::1]:8080", true),
    ("gpu:8080", false), ("10.0.0.1", false), ("127.0.0.1.example", false),
    ("localhost.example", false), ("127.0.0.999", false), ("[::2]", false),
  ])
  func plainHTTPReachesOnlyThisMachine(host: String, isLocal: Bool) throws {
    let url = "http://\(host)/v2/models/echo"
    #expect(((try? server.encoder(url: url)) != nil) == isLocal)
    // A file that an earlier version has written still loads, but sends nothing.
    var file = try #require(JSONObject(parsing: try server.encoder().file))
    file["url"] = .string(url)
    let requests = Locked(0)
    let encoder = try ServedEncoder(file: Array(file.line.utf8)) { _, _, _ in
      requests.withLock { $0 += 1 }
      return (503, [])
    }
    #expect(throws: InferenceError.self) { try encoder.encode(planes, seconds: 1) }
    #expect(requests.withLock { $0 } == (isLocal ? 1 : 0))
  }

  @Test func aFileOfTheFirstReleaseKeepsItsVersionWhenItIsFetchedAgain() throws {
    var file = try #require(JSONObject(parsing: try server.encoder().file))
    guard case .object(var model)? = file["model"] else { throw InferenceError.modelChanged }
    model["further_probes"] = nil
    file["model"] = .object(model)
    let old = try ServedEncoder(file: Array(file.line.utf8))
    let again = try server.encoder(replacing: old.file)
    #expect(
      again.version == old.version && JSONObject(parsing: again.file)?["further_probes"] != nil)
    #expect(try server.encoder(output: "[1,256,2,2]", replacing: old.file).version != old.version)
  }

  @Test func theVersionNamesTheModelAndNotItsServer() throws {
    let file = try server.encoder().file
    #expect(
      try ServedEncoder(file: file).version
        == server.encoder(url: "https://b/v2/models/echo").version)
    #expect(try ServedEncoder(file: file).version != server.encoder(output: "[1,256,2,2]").version)
    #expect(throws: InferenceError.self) {
      try server.encoder(url: "https://a:secret@b/v2/models/echo")
    }
  }
}
