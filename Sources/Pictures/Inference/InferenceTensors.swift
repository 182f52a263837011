import Base
import ImageEncoder
import Similarity

/// An error that says why an inference server cannot be used.
public enum InferenceError: Error, Equatable, Sendable, CustomStringConvertible {
  case unreachable(String)
  /// The inference server's answer is no embedding, or its model takes no picture as input.
  case unusable(String)
  case modelChanged

  public var description: String {
    switch self {
    case .unreachable(let reason): "the inference server does not answer: \(reason)"
    case .unusable(let reason): "the model of the inference server cannot be used: \(reason)"
    case .modelChanged:
      "the inference server has another model; restore it, or repeat 'sfmedir admin model fetch'"
    }
  }
}

/// The input tensor of a model (docs/formats/encoder.md#an-inference-server).
struct InferenceInput: Sendable {
  let side: Int
  private let name: String
  private let datatype: String
  private let shape: [Int]
  private let channels: Int
  private let isChannelLast: Bool

  private static let texts = [
    "UINT8": (0...255).map { Array("\($0),".utf8) },
    "FP32": (0...255).map { Array("\(Float($0) / 255),".utf8) },
  ]

  init(_ tensor: JSONObject) throws(InferenceError) {
    let stated = tensor.shape
    guard let name = tensor.string("name"), let datatype = tensor.string("datatype"),
      Self.texts[datatype] != nil, stated.count == 4, [-1, 1].contains(stated[0]),
      let axis = [1, 3].first(where: { [1, 3].contains(stated[$0]) }),
      stated[2] == stated[4 - axis], stated[2] == -1 || (32...1024).contains(stated[2])
    else {
      throw .unusable(
        "its input must be FP32 or UINT8, of the shape [N, C, S, S] or [N, S, S, C], with 1 or 3"
          + " channels and a side of 32 to 1024")
    }
    self.name = name
    self.datatype = datatype
    side = stated[2] == -1 ? EncoderInput.standard.side : stated[2]
    channels = stated[axis]
    isChannelLast = axis == 3
    shape = isChannelLast ? [1, side, side, channels] : [1, channels, side, side]
  }

  var json: JSONObject {
    [
      "name": .string(name), "datatype": .string(datatype),
      "shape": .array(shape.map { JSONValue($0) }),
    ]
  }

  /// Returns the JSON body of a request for a picture, whose samples have the shape
  /// [3][side][side].
  func request(_ pixels: [UInt8], output: String) -> [UInt8] {
    let area = side * side
    precondition(pixels.count == 3 * area, "\(pixels.count) values for a side of \(side)")
    let texts = Self.texts[datatype] ?? []
    var body = Array(#"{"outputs":[{"name":\#(JSONValue.string(output).text)}],"inputs":["#.utf8)
    body += (json.line.dropLast() + #","data":["#).utf8
    for at in 0..<channels * area {
      // The green channel has the soft tissue of a CT.
      let source = channels == 1 ? area + at : isChannelLast ? at % 3 * area + at / 3 : at
      body += texts[Int(pixels[source])]
    }
    return body.dropLast() + "]}]}".utf8
  }
}

/// The output tensor of a model for one picture.
struct InferenceOutput {
  let shape: [Int]
  let picture: EncodedPicture

  init(named name: String, in reply: JSONObject) throws(InferenceError) {
    guard let tensor = reply.objects("outputs")?.first(where: { $0.string("name") == name }) else {
      throw .unusable("its answer lacks the output")
    }
    var values: [Float] = []
    Self.flatten(tensor["data"] ?? .null, into: &values)
    shape = tensor.shape
    guard (2...4).contains(shape.count), shape[0] == 1, shape.allSatisfy((1...16_384).contains),
      shape.reduce(1, *) == values.count, shape.count < 4 || shape[2] == shape[3]
    else { throw .unusable("its output must be [1, D], [1, tokens, D] or [1, D, S, S]") }
    let width = shape[shape.count == 3 ? 2 : 1]
    let count = values.count / width
    let grid = Int(Double(count).squareRoot())
    if shape.count == 4 { values = values.indices.map { values[$0 % width * count + $0 / width] } }
    // Register tokens stand between the class token and the patches.
    let hasClassToken = count > grid * grid
    let tokens = values.prefix(hasClassToken ? width : 0) + values.suffix(grid * grid * width)
    guard
      let picture = EncodedPicture(
        tokens: Array(tokens), width: width, hasClassToken: hasClassToken)
    else { throw .unusable("its output is zero, or is not finite") }
    self.picture = picture
  }

  private static func flatten(_ value: JSONValue, into values: inout [Float]) {
    switch value {
    case .array(let parts): for part in parts { flatten(part, into: &values) }
    case .number(let number): values.append(Float(number))
    case .integer(let number): values.append(Float(number))
    default: values.append(.nan)
    }
  }
}

extension JSONObject {
  /// The shape of a tensor. Empty if it states none.
  var shape: [Int] {
    guard case .array(let sizes) = self["shape"] else { return [] }
    return sizes.prefix(8).map { Int($0.text) ?? 0 }
  }
}
