import Base
import DeepHash

/// The file of a head that several sites have fitted in a campaign (docs/formats/encoder.md).
public struct PooledHead: Sendable {
  public struct Malformed: Error, Sendable, CustomStringConvertible {
    public let description: String
  }

  public let head: Head
  /// A prefix of the version (a SHA-256 in hexadecimal) of the encoder whose embeddings the head
  /// takes.
  public let encoder: String
  /// The pooled head's version: the SHA-256 of its file in hexadecimal.
  public let version: String

  private static let field = "head"
  /// The multiple of the variance around their class's mean within which nearly all pictures lie.
  private static let reach = 3.0

  public static func recognizes(_ file: [UInt8]) -> Bool {
    (try? Safetensors(bytes: file))?.metadata[field] != nil
  }

  /// Fits a head from the labelled pictures of all sites in a campaign, and returns it as a
  /// safetensors file. Throws if `sums` are so inconsistent that no head can be fitted.
  ///
  /// - Parameters:
  ///   - sums: the sums over the embeddings of all these pictures.
  ///   - key: the label key that the head predicts, such as `diagnosis`.
  ///   - values: the label value of each class in `sums`.
  ///   - campaign: the campaign's name.
  ///   - encoder: the version of the encoder that has computed the embeddings, or a prefix of it.
  ///   - validation: the head's precision, as the sites have measured it.
  public static func file(
    _ sums: HeadSums, key: String, values: [String], campaign: String, encoder: String,
    _ validation: HeadValidation
  ) throws -> [UInt8] {
    guard let weights = sums.solve() else {
      throw Malformed(description: "the sums are not those of pictures; a member may have lied")
    }
    let facts: JSONObject = [
      "key": .string(key), "campaign": .string(campaign), "encoder": .string(encoder),
      "pictures": JSONValue(Int(sums.count.rounded())), "queries": JSONValue(validation.queries),
      "values": JSONValue(values),
    ]
    var writer = SafetensorsWriter(metadata: [field: facts.line])
    let means = Array(sums.means.joined())
    for (name, values) in [("weights", weights.values), ("means", means)] {
      writer.add(
        Tensor(shape: [values.count / Embedding.count, Embedding.count], elements: values),
        named: name)
    }
    let figures = [
      validation.precision, validation.precisionWithout, reach * sums.variance, validation.margin,
    ]
    writer.add(Tensor(shape: [weights.classes], elements: weights.intercepts), named: "intercepts")
    writer.add(Tensor(shape: [4], elements: figures.map { Float($0) }), named: "figures")
    return try writer.encoded()
  }

  public init(file: [UInt8]) throws(Malformed) {
    let invalid = Malformed(description: "it is not the file of a head, or is damaged")
    guard let tensors = try? Safetensors(bytes: file), let text = tensors.metadata[Self.field],
      case .object(let facts)? = try? JSONValue(parsing: text), let key = facts.string("key"),
      let campaign = facts.string("campaign"), let encoder = facts.string("encoder"),
      [key, campaign, encoder].allSatisfy({ (1...64).contains($0.utf8.count) }),
      let pictures = facts.integer("pictures"), let queries = facts.integer("queries"),
      min(pictures, queries) >= 0
    else { throw invalid }
    func rows(_ name: String) throws(Malformed) -> [Float] {
      guard let shape = tensors.entry(named: name)?.shape, shape.count == 2,
        (2...Head.maximumClasses).contains(shape[0]), shape[1] == Embedding.count,
        let tensor = try? tensors.tensor(named: name)
      else { throw invalid }
      return tensor.elements
    }
    let means = try rows("means")
    guard let intercepts = try? tensors.tensor(named: "intercepts").elements,
      let weights = HeadWeights(try rows("weights"), intercepts: intercepts),
      case .array(let names) = facts["values"],
      case let values = names.compactMap({ if case .string(let text) = $0 { text } else { nil } }),
      values.count == weights.classes, values.allSatisfy({ (1...1024).contains($0.utf8.count) }),
      means.allSatisfy({ abs($0) <= 1 }),
      let figures = try? tensors.tensor(named: "figures").elements.map(Double.init),
      figures.count == 4, figures[..<2].allSatisfy((0...1).contains),
      figures[2...].allSatisfy((0...12).contains)
    else { throw invalid }
    head = Head(
      key: key, values: values, weights: weights, pictures: Int(pictures),
      validation: HeadValidation(
        queries: Int(queries), precision: figures[0], precisionWithout: figures[1],
        margin: figures[3]),
      campaign: campaign, anchors: means, reach: Float(figures[2]))
    self.encoder = encoder
    version = sha256(file).hex
  }
}
