import Base
import Similarity

/// An encoder that computes embeddings on an inference server, which speaks the Open Inference
/// Protocol, version 2, over HTTP (docs/formats/encoder.md#an-inference-server). All calls block.
///
/// A JSON file describes the encoder, and records its embeddings of six synthetic pictures. So a
/// daemon notices if the server runs another model, even under the same name and version.
public struct ServedEncoder: Sendable {
  /// A function that sends an HTTP request within a time limit: GET without a body, and POST with
  /// one.
  public typealias Transport =
    @Sendable (_ url: String, _ body: [UInt8]?, _ seconds: Int) throws -> (
      status: Int, body: [UInt8]
    )

  public let file: [UInt8]
  public let name: String
  /// The encoder's version: the SHA-256, in hexadecimal, of the field `model` of the JSON file that
  /// describes the encoder. It does not cover the server's address, which may change.
  public let version: String
  public let spread: Double
  private let url: String
  private let input: InferenceInput
  private let output: (name: String, shape: [Int])
  private let probeInputs: [[UInt8]]
  /// The known embeddings of the synthetic pictures, and the first picture of the next quick check.
  private let probes: Locked<(embeddings: [Embedding], next: Int)>
  private let transport: Transport

  /// The side in pixels of the square pictures that the model takes.
  public var side: Int { input.side }

  /// The largest accepted change of the test picture's embedding, relative to the spread. Other
  /// processors and half precision move it by less.
  private static let tolerance = 0.002
  private static let furtherKey = "further_probes"

  public static func isURL(_ text: String) -> Bool {
    text.hasPrefix("http://") || text.hasPrefix("https://")
  }

  /// Whether a file describes an encoder on an inference server. Such a file is JSON, whereas a
  /// safetensors file has zero bytes in its first eight.
  public static func recognizes(_ file: [UInt8]) -> Bool {
    file.first == UInt8(ascii: "{") && !file.prefix(8).contains(0)
  }

  /// Reads the description of a served encoder from its file, without calling the server.
  ///
  /// - Parameter transport: what sends the requests, or nil for HTTP with the file's access.
  public init(file: [UInt8], transport: Transport? = nil) throws(InferenceError) {
    guard file.count < 1 << 16, let all = JSONObject(parsing: file), let url = all.string("url"),
      case .object(let model) = all["model"], let name = model.string("name"),
      case .object(let input) = model["input"], case .object(let output) = model["output"],
      let spread = Double(model["spread"]?.text ?? ""), (0.001...100).contains(spread),
      let embeddings = Self.probes(in: model, of: all)
    else { throw .unusable("its file is damaged; 'sfmedir admin model fetch URL' writes it") }
    self.file = file
    self.name = name
    self.spread = spread
    self.url = try Self.checked(url).url
    self.input = try InferenceInput(input)
    self.output = (output.string("name") ?? "", output.shape)
    self.transport = transport ?? ServerAccess(all).transport
    version = sha256(Array(model.line.utf8)).hex
    let side = self.input.side
    probeInputs = EncoderCalibration.pictures.map { EncoderCalibration.input($0, side: side) }
    probes = Locked((embeddings, 0))
  }

  private static func probes(in model: JSONObject, of file: JSONObject) -> [Embedding]? {
    let stated = model.string(furtherKey) ?? file.string(furtherKey) ?? ""
    let further = stated.split(separator: " ").map(String.init)
    let texts = [model.string("probe") ?? ""] + further
    let embeddings = texts.compactMap { [UInt8](hex: $0).flatMap(Embedding.init(bytes:)) }
    return embeddings.count == texts.count ? embeddings : nil
  }

  /// Creates an encoder for the model at a URL such as `https://HOST/v2/models/NAME`. It asks the
  /// inference server for the model's input and output, runs the model on synthetic pictures, and
  /// records the results in ``file``.
  ///
  /// - Parameter earlier: the file that this one replaces. If it describes the same model, the
  ///   version stays, so that stored embeddings stay comparable.
  public init(
    url given: String, access: ServerAccess = ServerAccess(), replacing earlier: [UInt8] = [],
    transport: Transport? = nil
  ) throws(InferenceError) {
    let transport = transport ?? access.transport
    let (url, name) = try Self.checked(given)
    let metadata = try Self.ask(url, nil, seconds: 30, transport)
    guard let inputs = metadata.objects("inputs"), inputs.count == 1,
      let output = metadata.objects("outputs")?.first?.string("name")
    else { throw .unusable("its metadata must name one input, and an output") }
    let input = try InferenceInput(inputs[0])
    let answers = try EncoderCalibration.pictures.map { index throws(InferenceError) in
      let body = input.request(EncoderCalibration.input(index, side: input.side), output: output)
      return try InferenceOutput(
        named: output, in: Self.ask(url + "/infer", body, seconds: 60, transport))
    }
    guard let spread = try? EncoderCalibration.spread(of: answers.map(\.picture.embedding)) else {
      throw .unusable("it gives different pictures the same output")
    }
    var model: JSONObject = [
      "name": .string(name), "input": .object(input.json),
      "output": .object([
        "name": .string(output), "shape": .array(answers[0].shape.map { JSONValue($0) }),
      ]),
      "spread": JSONValue(spread), "probe": .string(answers[0].picture.embedding.bytes.hex),
    ]
    let further = JSONValue.string(
      answers.dropFirst().map(\.picture.embedding.bytes.hex).joined(separator: " "))
    var file: JSONObject = ["url": .string(url)]
    // The version of the first release covers only one picture.
    if let old = JSONObject(parsing: earlier), case .object(let known)? = old["model"],
      known.line == JSONObject(parsing: Array(model.line.utf8))?.line,
      old[Self.furtherKey] ?? further == further
    {
      file[Self.furtherKey] = further
    } else {
      model[Self.furtherKey] = further
    }
    file["model"] = .object(model)
    access.add(to: &file)
    try self.init(file: Array("\(file.line)\n".utf8), transport: transport)
    do { try verify(seconds: 60) } catch {
      throw error == .modelChanged ? .unusable("it gives one picture different outputs") : error
    }
  }

  /// Has the inference server run its model on a picture, and waits at most `seconds`.
  ///
  /// - Parameter pixels: 8-bit samples in the shape [3][side][side].
  public func encode(_ pixels: [UInt8], seconds: Int) throws(InferenceError) -> EncodedPicture {
    let body = input.request(pixels, output: output.name)
    let answer = try InferenceOutput(
      named: output.name, in: Self.ask(url + "/infer", body, seconds: seconds, transport))
    guard answer.shape == output.shape else { throw .modelChanged }
    return answer.picture
  }

  /// Checks that the inference server still runs the same model: has it embed the synthetic
  /// pictures, and compares the results with the embeddings in the encoder's file. Throws
  /// `modelChanged` if one differs by more than a small tolerance.
  ///
  /// - Parameters:
  ///   - seconds: the longest wait for each picture.
  ///   - isQuick: whether to send only two pictures. Quick checks take turns through all.
  public func verify(seconds: Int, isQuick: Bool = false) throws(InferenceError) {
    // A file of the first release has one embedding. The others are learned after that one fits.
    let isLearning = probes.withLock { $0.embeddings.count } < probeInputs.count
    var numbers = Array(probeInputs.indices)
    if isQuick, !isLearning {
      let first = probes.withLock { exchange(&$0.next, with: ($0.next + 2) % probeInputs.count) }
      numbers = [first, first + 1]
    }
    for number in numbers {
      let found = try encode(probeInputs[number], seconds: seconds).embedding
      let known = probes.withLock {
        if $0.embeddings.count == number { $0.embeddings.append(found) }
        return $0.embeddings[number]
      }
      guard Double(found.distance(to: known)) <= max(1e-4, Self.tolerance * spread) else {
        throw .modelChanged
      }
    }
  }

  private static func checked(_ url: String) throws(InferenceError) -> (url: String, name: String) {
    let form = #/(https?://[\w.:\[\]\-/]+/v2/models/([\w.\-]{1,100})(?:/versions/[\w.\-]+)?)/?/#
    guard let match = url.wholeMatch(of: form.asciiOnlyWordCharacters()) else {
      throw .unusable("its URL must be like https://HOST/v2/models/NAME, with nothing more")
    }
    return (String(match.1), String(match.2))
  }

  /// Whether requests to a URL are encrypted, or stay on this machine.
  private static func isConfidential(_ url: String) -> Bool {
    if url.hasPrefix("https://") { return true }
    guard let host = url.prefixMatch(of: #/http://(\[::1\]|[^:/]+)(?::\d+)?/\w/#)?.1 else {
      return false
    }
    let numbers = host.split(separator: ".", omittingEmptySubsequences: false)
    let isAddress = numbers.count == 4 && numbers.allSatisfy { UInt8($0)?.description == "\($0)" }
    return host == "localhost" || host == "[::1]" || isAddress && numbers[0] == "127"
  }

  private static func ask(_ url: String, _ body: [UInt8]?, seconds: Int, _ transport: Transport)
    throws(InferenceError) -> JSONObject
  {
    // Check this here, so that a daemon with such a file starts, and names the problem.
    guard isConfidential(url) else {
      throw .unusable(
        "its URL must begin with https://, because pictures would cross the network unencrypted")
    }
    let reply: (status: Int, body: [UInt8])
    do { reply = try transport(url, body, seconds) } catch {
      throw error as? InferenceError ?? .unreachable("\(error)")
    }
    guard reply.status != 401, reply.status != 403 else {
      throw .unusable(
        "the server refuses access (HTTP status \(reply.status)); check the token, password or"
          + " certificate")
    }
    // The text of an error may repeat the pixels, so it is not passed on.
    guard reply.status == 200 else { throw .unreachable("HTTP status \(reply.status)") }
    guard let object = JSONObject(parsing: reply.body) else {
      throw .unusable("its answer is not JSON, or has NaN")
    }
    return object
  }
}
