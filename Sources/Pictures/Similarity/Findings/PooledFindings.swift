import Base
import DeepHash

/// The file of a head of findings that several sites have fitted in a campaign
/// (docs/formats/encoder.md). Each site validates it on its own reports before it uses a finding.
public struct PooledFindings: Sendable {
  /// The facts of the file, besides its weights.
  public struct Facts: Sendable, Equatable {
    public let campaign: String
    /// A prefix of the version of the encoder whose embeddings the head takes.
    public let encoder: String
    /// The kind of picture, such as "chest X-ray".
    public let kind: String
    public let names: [String]
    /// The search by words for each name. It is empty for a finding of the starter list.
    public let words: [String]
    /// The sites from whose pictures the head has learned.
    public let sites: [String]

    public init(
      campaign: String, encoder: String, kind: String, names: [String], words: [String],
      sites: [String]
    ) {
      self.campaign = campaign
      self.encoder = encoder
      self.kind = kind
      self.names = names
      self.words = words
      self.sites = sites
    }
  }

  public let facts: Facts
  /// The weights, in the shape [finding][768].
  private let weights: [Float]

  private static let field = "findings"

  /// Fits a head from the sums of all sites, and returns it as a safetensors file.
  public static func file(_ sums: FindingSums, _ facts: Facts) throws -> [UInt8] {
    guard let weights = sums.solve() else {
      throw PooledHead.Malformed(
        description: "the sums are not those of pictures; a member may have lied")
    }
    let object: JSONObject = [
      "campaign": .string(facts.campaign), "encoder": .string(facts.encoder),
      "kind": .string(facts.kind), "names": JSONValue(facts.names), "words": JSONValue(facts.words),
      "sites": JSONValue(facts.sites),
    ]
    var writer = SafetensorsWriter(metadata: [field: object.line])
    writer.add(
      Tensor(shape: [facts.names.count, Embedding.count], elements: weights), named: "weights")
    return try writer.encoded()
  }

  public init(file: [UInt8]) throws(PooledHead.Malformed) {
    let invalid = PooledHead.Malformed(description: "it is not the file of a head, or is damaged")
    guard let tensors = try? Safetensors(bytes: file), let text = tensors.metadata[Self.field],
      case .object(let object)? = try? JSONValue(parsing: text),
      let campaign = object.string("campaign"), let encoder = object.string("encoder"),
      let kind = object.string("kind"),
      [campaign, encoder, kind].allSatisfy({ (1...64).contains($0.utf8.count) })
    else { throw invalid }
    func texts(_ key: String, bytes: ClosedRange<Int>) throws(PooledHead.Malformed) -> [String] {
      guard case .array(let values) = object[key], values.count <= Head.maximumClasses else {
        throw invalid
      }
      return try values.map { value throws(PooledHead.Malformed) in
        guard case .string(let text) = value, bytes.contains(text.utf8.count) else { throw invalid }
        return text
      }
    }
    facts = Facts(
      campaign: campaign, encoder: encoder, kind: kind, names: try texts("names", bytes: 1...128),
      words: try texts("words", bytes: 0...400), sites: try texts("sites", bytes: 1...128))
    guard facts.words.count == facts.names.count,
      tensors.entry(named: "weights")?.shape == [facts.names.count, Embedding.count],
      let weights = try? tensors.tensor(named: "weights").elements,
      weights.allSatisfy({ abs($0) < 1e6 })
    else { throw invalid }
    self.weights = weights
  }

  /// Returns the output for one of the ``Facts/names``, as that of a finding of a site's head.
  public func output(_ name: Int, as finding: Int, at site: String) -> FindingHead.Pooled {
    FindingHead.Pooled(
      finding: finding,
      weights: Array(weights[name * Embedding.count..<(name + 1) * Embedding.count]),
      campaign: facts.campaign, hasSeenSite: facts.sites.contains(site))
  }
}

extension FindingSums {
  /// Validates the head of these sums on patients that they do not cover.
  ///
  /// - Returns: the validation of each finding; or nothing if no head can be fitted.
  public func validations(on examples: [FindingExample]) -> [FindingValidation] {
    guard let weights = solve() else { return [] }
    let sample = FindingSample(examples)
    let count = sample.findingCount
    let scores = sample.scores(of: Array(examples.indices), by: weights)
    return (0..<count).map { finding in
      FindingValidation(
        of: finding, in: sample, scores: examples.indices.map { scores[$0 * count + finding] })
    }
  }
}
