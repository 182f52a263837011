import Base

/// The terms of a campaign, in which several sites train one model together: what is trained, for
/// which purpose, and under which rules.
///
/// The terms are a JSON file, to whose exact ``bytes`` the participants consent.
/// `docs/design/federation.md` describes its keys.
public struct CampaignTerms: Sendable, Equatable {
  /// One of the classes of pictures that a campaign learns to distinguish.
  public struct Class: Sendable, Equatable {
    public let name: String
    /// The number of the class in the campaign's code space, which selects the fixed hash code that
    /// the network learns for the class. It is nil if the campaign does not number its classes.
    /// Training then chooses target codes that lie far apart.
    public let number: Int?
  }

  /// The source of the network's parameters at the start of a campaign: random values from a seed,
  /// or an existing model.
  public enum Beginning: Sendable, Equatable {
    case seed(UInt64)
    /// Training begins with an existing model, named by its version in hexadecimal.
    case model(String)
  }

  /// How the coordinator combines the participants' changes of a network's parameters after a round
  /// of training: by a secure sum, which hides each single change, by a median, or by a trimmed
  /// mean.
  public enum Aggregation: Sendable, Equatable {
    case secure
    case median
    /// Combines the participants' changes of each parameter by their mean, without the `trim`
    /// largest and the `trim` smallest changes.
    case trimmed(trim: Int)

    public var name: String {
      switch self {
      case .secure: "secure"
      case .median: "median"
      case .trimmed: "trimmed"
      }
    }
  }

  /// Who may get the model that a campaign has trained.
  public enum Recipient: String, Sendable {
    case consortium, anybody
  }

  /// How much a participant trains in one round: a number of epochs or of steps.
  public enum LocalWork: Sendable, Equatable {
    case epochs(Int)
    case steps(Int)
  }

  /// A part of a campaign of training: a number of rounds that use the same training settings.
  public struct Stage: Sendable, Equatable {
    public let name: String
    public let rounds: Int
    public let work: LocalWork
    public let isAdversarial: Bool
    /// The Nesterov momentum, 0 to 0.999, with which the coordinator applies the mean of the
    /// participants' parameter changes to the shared network after each round; see ``CommonModel``.
    public let serverMomentum: Double
    public let averageDecay: Double
    /// The stage's training settings that have no property of their own, such as the learning rate,
    /// by their JSON keys and with their values as text. `RecipeSettings` checks them when the
    /// campaign starts, and again in each participant's trainer process.
    public let recipe: [String: String]
  }

  /// The settings of a campaign that learns a head instead of training a network. Each site sums
  /// the embeddings of its labelled pictures, and one round adds up these sums of all sites.
  public struct Head: Sendable, Equatable {
    /// The key of the label that the head learns. The campaign's classes are values of this label.
    public let label: String
    /// The encoder with which all sites must compute their embeddings, given as at least the first
    /// 16 hexadecimal digits of its version.
    public let encoder: String
    /// The number of patients that a site needs to take part in learning a head. A site also leaves
    /// out each class with fewer patients than ``minimumClassPatients``.
    public let minimumPatients: Int
    public let minimumClassPatients: Int
    /// For a head of findings, whose label is `report`: the kind of picture, such as "chest X-ray".
    /// Otherwise nil.
    public let kind: String?
    /// The search by words for each finding that the starter list of the kind lacks, by its name.
    public let words: [String: String]
  }

  /// The time limits, in seconds, for the five steps that sum the participants' results after each
  /// round of training (docs/design/federation.md, section 3.5). Participants *join* the summation,
  /// *share* the secrets of their random masks, *upload* their masked results, *agree* on whose
  /// results count, and *open* the sum by helping to remove the masks.
  public struct Limits: Sendable, Equatable {
    public let joinSeconds: Double
    public let shareSeconds: Double
    public let uploadSeconds: Double
    public let agreeSeconds: Double
    public let openSeconds: Double
  }

  public static let maximumBytes = 64 << 10
  public static let maximumParticipants = 64
  public static let maximumClasses = 256
  /// The largest number of parameters that a campaign's network may have.
  public static let maximumParameters = 1 << 24
  /// The largest number of training steps in a round at which a site whose pictures are mostly of
  /// one class may still take part. In longer rounds, such a site would pull the model towards one
  /// answer.
  public static let maximumStepsWithOneClass = 16

  public let bytes: [UInt8]
  /// The SHA-256 of the JSON file that states the terms of the campaign.
  public let digest: [UInt8]
  /// The campaign's name: 1 to 63 of the characters a-z, 0-9 and -, so it can name a folder.
  public let name: String
  public let purpose: String
  public let contact: String
  /// The last day on which the campaign may train, as YYYY-MM-DD.
  public let ends: String
  /// The end of the last day of training in UTC, in milliseconds since 1970.
  public let endsAtMilliseconds: UInt64
  /// The 2 to 256 classes that the campaign learns. Invariant: either all have a number, or none.
  public let classes: [Class]
  /// The name of the code space for which the model is trained. It is nil if the campaign names
  /// none; the model's hash codes then cannot be compared with those of other models. A campaign
  /// that trains a hash network with numbered classes always names one.
  public let codeSpace: String?
  /// The settings for learning a head, or nil if the campaign trains a network that computes hash
  /// codes. For a head, ``depths`` and ``dims`` are empty, and ``inputSide`` and ``bits`` are 0.
  public let head: Head?
  public let depths: [Int]
  public let dims: [Int]
  public let inputSide: Int
  public let bits: Int
  public let beginsWith: Beginning
  /// The campaign's 1 to 8 stages of training in their order. Their names differ.
  public let stages: [Stage]
  public let aggregation: Aggregation
  /// The smallest number of participants whose training results may be summed in a round, so that
  /// no single result is revealed. It is nil if the terms use the default; see
  /// ``minimumParticipants(accepted:)``.
  public let minimumParticipants: Int?
  /// The names of the participants that must all have accepted the campaign's terms before its
  /// first round of training. The list may be empty.
  public let participants: [String]
  public let weightCap: Int
  /// The largest Euclidean length of a participant's change of the parameters in the first round of
  /// each stage of training. Longer changes are scaled down. docs/design/federation.md calls this
  /// bound S.
  public let normBound: Float
  public let vetoLoss: Double
  public let modelGoesTo: Recipient
  /// The time, in hours, that a round gives participants to train.
  public let hours: Double
  public let limits: Limits

  public init(parsing bytes: [UInt8]) throws(TermsError) {
    var keys = try TermsReader(document: bytes)
    self.bytes = bytes
    digest = sha256(bytes)
    name = try keys.required("name").name()
    purpose = try keys.required("purpose").text(maximumBytes: 4096)
    contact = try keys.required("contact").text(maximumBytes: 512)
    (ends, endsAtMilliseconds) = try keys.required("ends").day()
    classes = try Self.classes(keys.required("classes"))
    head = try keys.optional("head").map { [classes] field throws(TermsError) in
      try Self.head(field, classes)
    }
    if head == nil {
      let hasCodewords = classes[0].number != nil
      codeSpace = try (hasCodewords ? keys.required("code_space") : keys.optional("code_space"))?
        .name()
      inputSide = try keys.required("input_side").integer(32...512)
      let length = try keys.required("bits")
      guard let bits = [8, 16, 32, 64].first(where: { length.value == JSONValue($0) }) else {
        throw length.mustBe("8, 16, 32 or 64")
      }
      self.bits = bits
      (depths, dims) = try Self.network(keys.required("network"), bits: bits)
      beginsWith = try Self.beginning(keys.required("begins_with"))
      stages = try Self.stages(keys.required("stages"), hasCodewords: hasCodewords)
      aggregation = try Self.aggregation(&keys)
      normBound = Float(try keys.optional("norm_bound")?.number(0.001...1_000_000) ?? 16)
      vetoLoss = try keys.optional("veto_loss")?.number(0...1) ?? 0.05
    } else {
      codeSpace = nil
      inputSide = 0
      bits = 0
      depths = []
      dims = []
      beginsWith = .seed(0)
      stages = [
        Stage(
          name: "sums", rounds: 1, work: .steps(1), isAdversarial: false, serverMomentum: 0,
          averageDecay: 0, recipe: [:])
      ]
      // Honest sums are never clipped: their norm is at most the square root of 3.
      aggregation = .secure
      normBound = 2
      vetoLoss = 0
    }
    let fewest = aggregation.fewestParticipants
    minimumParticipants = try keys.optional("minimum_participants")?.integer(
      fewest...Self.maximumParticipants)
    participants = try Self.participants(keys.optional("participants"))
    weightCap = try keys.required("weight_cap").integer(1...(head == nil ? 1 << 26 - 1 : 10_000))
    let recipient = try keys.required("model_goes_to").word(of: ["consortium", "anybody"])
    modelGoesTo = recipient == "anybody" ? .anybody : .consortium
    hours = try keys.required("hours").number(0.0001...720)
    limits = try Self.limits(&keys)
    try keys.finish()
  }

  /// Returns the smallest number of participants whose training results may be combined in a round.
  /// This is the campaign's own setting if it has one. Otherwise it is half of `accepted`, rounded
  /// up, but at least 3, or for a trimmed mean at least 2 * `trim` + 1.
  ///
  /// - Parameter accepted: the number of participants that have accepted the campaign and one
  ///   another.
  public func minimumParticipants(accepted: Int) -> Int {
    minimumParticipants ?? max(aggregation.fewestParticipants, (accepted + 1) / 2)
  }

  /// Whether a site whose pictures are mostly of one class may take part in the campaign. Every
  /// stage must then limit its rounds to at most ``maximumStepsWithOneClass`` training steps.
  public var admitsOneClassSites: Bool {
    stages.allSatisfy {
      if case .steps(let count) = $0.work { count <= Self.maximumStepsWithOneClass } else { false }
    }
  }
}

extension CampaignTerms.Aggregation {
  fileprivate var fewestParticipants: Int {
    if case .trimmed(let trim) = self { 2 * trim + 1 } else { 3 }
  }
}

extension CampaignTerms {
  /// Estimates the rounding error (root mean square) of each value in a sum of training results.
  /// The error arises because participants round their results to fixed-point numbers before they
  /// are added (docs/design/federation.md, section 3.2). In the sum, each result is weighted by its
  /// site's number of pictures, up to ``weightCap``.
  ///
  /// - Parameters:
  ///   - counted: the number of participants whose results are in the sum.
  ///   - invited: the number of participants that were invited to the round, which has set the
  ///     precision of the numbers.
  public func roundingError(counted: Int, invited: Int) -> Double {
    let invited = Double(max(counted, min(invited, Self.maximumParticipants)))
    let step = Double(weightCap) * 2 * invited * Double(normBound) / 0x1p30
    return step * (Double(counted) / 12).squareRoot()
  }

  private static func classes(_ field: TermsField) throws(TermsError) -> [Class] {
    let classes = try field.list(2...maximumClasses).map { entry throws(TermsError) in
      guard case .object = entry.value else {
        return Class(name: try entry.text(maximumBytes: 128), number: nil)
      }
      var keys = try TermsReader(entry)
      let name = try keys.required("name").text(maximumBytes: 128)
      let number = try keys.required("number").integer(0...maximumClasses - 1)
      try keys.finish()
      return Class(name: name, number: number)
    }
    let numbers = classes.compactMap(\.number)
    guard numbers.isEmpty || numbers.count == classes.count else {
      throw field.mustBe("all with numbers or all without")
    }
    try field.checkDistinct(classes.map(\.name))
    try field.checkDistinct(numbers)
    return classes
  }

  private static func head(_ field: TermsField, _ classes: [Class]) throws(TermsError) -> Head {
    var keys = try TermsReader(field)
    let encoder = try keys.required("encoder")
    guard case .model(let version)? = try? beginning(encoder), version.utf8.count >= 16 else {
      throw encoder.mustBe("at least 16 digits of the version that 'sfmedir status' shows")
    }
    let label = try keys.required("label").text(maximumBytes: 64)
    let kind = label == "report" ? try keys.required("kind").text(maximumBytes: 64) : nil
    var words: [String: String] = [:]
    if kind != nil, let given = keys.optional("words") {
      var searches = try TermsReader(given)
      for name in classes.map(\.name) {
        words[name] = try searches.optional(name)?.text(maximumBytes: 400)
      }
      try searches.finish()
    }
    let head = Head(
      label: label, encoder: version,
      minimumPatients: try keys.optional("minimum_patients")?.integer(10...10_000) ?? 20,
      minimumClassPatients: try keys.optional("minimum_class_patients")?.integer(3...10_000) ?? 5,
      kind: kind, words: words)
    try keys.finish()
    return head
  }

  private static func network(_ field: TermsField, bits: Int) throws(TermsError) -> ([Int], [Int]) {
    var keys = try TermsReader(field)
    func sizes(_ key: String, maximum: Int) throws(TermsError) -> [Int] {
      try keys.required(key).list(4...4).map { size throws(TermsError) in
        try size.integer(1...maximum)
      }
    }
    let depths = try sizes("depths", maximum: 64)
    let dims = try sizes("dims", maximum: 4096)
    // The metadata of a model have these keys, and an officer may copy them.
    _ = try keys.optional("architecture")?.word(of: ["convnext"])
    _ = try keys.optional("chans")?.integer(1...1)
    _ = try keys.optional("bits")?.integer(bits...bits)
    try keys.finish()
    return (depths, dims)
  }

  private static func beginning(_ field: TermsField) throws(TermsError) -> Beginning {
    switch field.value {
    case .integer(let seed) where seed >= 0: return .seed(UInt64(seed))
    case .unsigned(let seed): return .seed(seed)
    case .string(let version)
    where (8...64).contains(version.utf8.count) && [UInt8](hex: version) != nil:
      return .model(version.lowercased())
    default: throw field.mustBe("a seed (a number) or the version of a model (hexadecimal text)")
    }
  }

  private static func stages(
    _ field: TermsField, hasCodewords: Bool
  ) throws(TermsError) -> [Stage] {
    let stages = try field.list(1...8).map { entry throws(TermsError) in
      var keys = try TermsReader(entry)
      let name = try keys.required("name").name()
      let work: LocalWork
      switch (keys.optional("local_epochs"), keys.optional("local_steps")) {
      case (let epochs?, nil): work = .epochs(try epochs.integer(1...1000))
      case (nil, let steps?): work = .steps(try steps.integer(1...1_000_000))
      default: throw entry.error("must have either local_epochs or local_steps")
      }
      let rule = hasCodewords ? "codewords" : "equidistant"
      if let codes = keys.optional("class_codes"), codes.value != .string(rule) {
        throw codes.mustBe("\(rule), because the classes have \(hasCodewords ? "" : "no ")numbers")
      }
      return Stage(
        name: name, rounds: try keys.required("rounds").integer(1...100_000), work: work,
        isAdversarial: try keys.optional("adversarial")?.bool() ?? (name == "adversarial"),
        serverMomentum: try keys.optional("server_momentum")?.number(0...0.999) ?? 0,
        averageDecay: try keys.optional("average_decay")?.number(0...0.999999) ?? 0,
        recipe: try keys.remainingAsTexts())
    }
    try field.checkDistinct(stages.map(\.name))
    return stages
  }

  private static func aggregation(_ keys: inout TermsReader) throws(TermsError) -> Aggregation {
    let word = try keys.required("aggregation").word(of: ["secure", "median", "trimmed"])
    if word == "trimmed" {
      return .trimmed(trim: try keys.required("trim").integer(1...(maximumParticipants - 1) / 2))
    }
    if let trim = keys.optional("trim") { throw trim.error("requires the aggregation trimmed") }
    return word == "secure" ? .secure : .median
  }

  private static func participants(_ field: TermsField?) throws(TermsError) -> [String] {
    guard let field else { return [] }
    let names = try field.list(0...maximumParticipants).map { name throws(TermsError) in
      try name.text(maximumBytes: 127)
    }
    try field.checkDistinct(names)
    return names
  }

  private static func limits(_ keys: inout TermsReader) throws(TermsError) -> Limits {
    func seconds(_ step: String, _ standard: Double) throws(TermsError) -> Double {
      try keys.optional("\(step)_seconds")?.number(0.1...86400) ?? standard
    }
    return try Limits(
      joinSeconds: seconds("join", 60), shareSeconds: seconds("share", 60),
      uploadSeconds: seconds("upload", 600), agreeSeconds: seconds("agree", 60),
      openSeconds: seconds("open", 3600))
  }
}
