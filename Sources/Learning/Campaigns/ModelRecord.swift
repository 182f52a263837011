import Base
import FoundationEssentials

/// What the registry signs about a model (docs/design/models.md).
public struct ModelRecord: Codable, Equatable, Sendable {
  /// mAP@100 of some queries.
  public struct Figures: Codable, Equatable, Sendable {
    public var pictures: Int
    public var clean: Double
    /// Nil if it was not measured.
    public var attacked: Double?

    public init(pictures: Int, clean: Double, attacked: Double?) {
      (self.pictures, self.clean, self.attacked) = (pictures, clean, attacked)
    }

    var isValid: Bool { pictures >= 0 && [clean, attacked ?? 0].allSatisfy((0...1).contains) }
  }

  /// How this model works together with another one of its code space, in mAP@100.
  public struct Exchange: Codable, Equatable, Sendable {
    public static let tolerance = 0.01

    public var model: String
    /// What this model's queries lose among the other one's codes.
    public var forward: Double
    /// What the other model's queries lose among this one's codes.
    public var backward: Double

    public init(model: String, forward: Double, backward: Double) {
      (self.model, self.forward, self.backward) = (model, forward, backward)
    }

    public var isAdmitted: Bool { forward <= Self.tolerance && backward <= Self.tolerance }
  }

  public static let maximumBytes = 256 << 10
  public static let maximumModelBytes = 128 << 20

  /// The version: the SHA-256 of the model file in hexadecimal.
  public var model = ""
  public var bytes = 0
  public var bits = 0
  public var inputSide = 0
  /// The classes that the model was trained on.
  public var classes: [String] = []
  /// The number of each class in the code space. Empty if the model has a space of its own.
  public var codewords: [Int] = []
  public var codeSpace = ""
  public var generation: UInt32 = 1
  /// The descriptor of a fixed synthetic picture.
  public var probe: [Int8] = []
  /// Nil unless a campaign has trained the model.
  public var origin: ModelOrigin?
  /// On the public test set.
  public var figures = Figures(pictures: 0, clean: 0, attacked: nil)
  /// The digest of the test set's split.
  public var testSet = ""
  /// For each Hamming distance, the share of the pairs that are of one class.
  public var distances: [Double] = []
  public var exchanges: [Exchange] = []
  public var madeAt = ""
  public var program = ""

  enum CodingKeys: String, CodingKey {
    case model, bytes, bits, classes, codewords, generation, probe, origin, figures, distances
    case exchanges, program
    case inputSide = "input_side"
    case codeSpace = "code_space"
    case testSet = "test_set"
    case madeAt = "made_at"
  }

  public init() {}

  public init(json: [UInt8]) throws(ModelRecordError) {
    self = try Self.decode(json)
    let checks = [
      ("model", Self.isVersion(model)),
      ("bytes", (1...Self.maximumModelBytes).contains(bytes)),
      ("bits", [8, 16, 32, 64].contains(bits)),
      ("classes", classes.count <= 4096),
      ("codewords", codewords.isEmpty || codewords.count == classes.count && classes.count <= 256),
      ("generation", generation > 0),
      ("figures", figures.isValid && origin?.figures?.isValid != false),
      ("distances", distances.count - 1 == bits && distances.allSatisfy((0...1).contains)),
      ("exchanges", exchanges.allSatisfy { abs($0.forward) <= 1 && abs($0.backward) <= 1 }),
    ]
    for (key, isValid) in checks where !isValid { throw .invalid(key: key) }
  }

  public func encoded() throws(ModelRecordError) -> [UInt8] { try Self.encode(self) }

  public static func isVersion(_ text: String) -> Bool {
    text.utf8.count == 64 && [UInt8](hex: text)?.hex == text
  }

  /// Reads a model file; nil if it is missing or has another version. Blocks.
  public static func file(
    at path: String, of version: String, maximumBytes: Int = maximumModelBytes
  ) -> [UInt8]? {
    let file = try? RegularFile.contents(of: path, maximumBytes: maximumBytes)
    return file.flatMap { sha256($0).hex == version ? $0 : nil }
  }

  /// The classes among `known` that this model was not trained on.
  public func lacks(_ known: [String]) -> [String] {
    let own = Set(classes)
    return known.filter { !own.contains($0) }
  }

  static func decode<Value: Decodable>(_ json: [UInt8]) throws(ModelRecordError) -> Value {
    guard json.count <= maximumBytes else { throw .tooLarge }
    do { return try JSONDecoder().decode(Value.self, from: Data(json)) } catch { throw .malformed }
  }

  static func encode(_ value: some Encodable) throws(ModelRecordError) -> [UInt8] {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    guard let json = try? encoder.encode(value) else { throw .malformed }
    guard json.count <= maximumBytes else { throw .tooLarge }
    return Array(json)
  }
}

/// The part of a record that describes a campaign. `campaign export` writes it as the draft.
public struct ModelOrigin: Codable, Equatable, Sendable {
  /// One round, or the summary of consecutive ones.
  public struct Round: Codable, Equatable, Sendable {
    public var count = 1
    /// The counted members.
    public var members: [String]
    /// The sum of their weights.
    public var weight: Double
    /// The mean norm of their updates.
    public var norm: Double
    /// The share of clipped updates.
    public var clipped: Double
    public var objections: [String]

    public init(
      members: [String], weight: Double, norm: Double, clipped: Double, objections: [String]
    ) {
      (self.members, self.weight, self.norm) = (members, weight, norm)
      (self.clipped, self.objections) = (clipped, objections)
    }

    fileprivate func merged(with next: Round) -> Round {
      let share = Double(next.count) / (Double(count) + Double(next.count))
      func mean(_ part: (Round) -> Double) -> Double {
        part(self) * (1 - share) + part(next) * share
      }
      var merged = Round(
        members: Set(members + next.members).sorted(), weight: mean(\.weight), norm: mean(\.norm),
        clipped: mean(\.clipped), objections: Set(objections + next.objections).sorted())
      merged.count = count &+ next.count
      return merged
    }
  }

  /// The name of the draft in the folder of the model file.
  public static let fileName = "record.json"
  /// Records are part of the key store, which is written as a whole.
  private static let usualBytes = 64 << 10

  /// The version of the exported model.
  public var model: String
  /// The version of the model that training began with; nil if it began with a seed.
  public var parent: String?
  public var campaign: String
  /// H(terms) in hexadecimal.
  public var terms: String
  public var rounds: [Round]
  /// The number of pictures by class, summed over the members.
  public var pictures: [String: Int]
  /// On the members' held-out pictures.
  public var figures: ModelRecord.Figures?

  public init(
    model: String, parent: String?, campaign: String, terms: String, rounds: [Round],
    pictures: [String: Int], figures: ModelRecord.Figures?
  ) {
    (self.model, self.parent, self.campaign, self.terms) = (model, parent, campaign, terms)
    (self.rounds, self.pictures, self.figures) = (rounds, pictures, figures)
  }

  public init(json: [UInt8]) throws(ModelRecordError) { self = try ModelRecord.decode(json) }

  /// Merges neighbouring rounds of a long campaign until the draft is small enough.
  public func encoded() throws(ModelRecordError) -> [UInt8] {
    var short = self
    while short.rounds.count > 1 {
      if let json = try? ModelRecord.encode(short), json.count <= Self.usualBytes { return json }
      let rounds = short.rounds
      short.rounds = stride(from: 0, to: rounds.count, by: 2).map {
        $0 + 1 < rounds.count ? rounds[$0].merged(with: rounds[$0 + 1]) : rounds[$0]
      }
    }
    return try ModelRecord.encode(short)
  }
}

/// Why a record or its draft cannot be read or written.
public enum ModelRecordError: Error, Equatable, Sendable, CustomStringConvertible {
  case tooLarge
  case malformed
  case invalid(key: String)

  public var description: String {
    switch self {
    case .tooLarge: "the model's record has more than \(ModelRecord.maximumBytes) bytes"
    case .malformed: "the model's record is not JSON with the expected keys and finite numbers"
    case .invalid(let key): "'\(key)' in the model's record is not valid"
    }
  }
}
