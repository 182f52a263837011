/// A classifier that is learned from the labels of one key. It says which of the key's values are
/// plausible for a picture (docs/design/search.md#learning-from-labels).
public struct Head: Sendable {
  /// The error that too few patients have labels to learn a head.
  public struct TooFewLabels: Error, Sendable, CustomStringConvertible {
    public var description: String {
      "it needs two values with \(Head.fewestPatients) embedded patients each"
    }
  }

  public let key: String
  /// The label value of each of the head's classes.
  public let values: [String]
  public let weights: HeadWeights
  public let pictures: Int
  public let validation: HeadValidation
  /// The campaign in which several sites have fitted the head, or nil if one site has.
  public let campaign: String?
  /// Embeddings that stand for the labelled pictures: [anchor][768].
  let anchors: [Float]
  /// The squared distance from an anchor within which the head applies to a query.
  let reach: Float

  public var isUsable: Bool { validation.verdict != .nothing }
  public var ranksByDescriptors: Bool { validation.verdict == .descriptors }

  /// Returns the label values that are plausible for a query, the best first: the value with the
  /// head's highest output, and all whose outputs are within ``HeadValidation/margin`` of it.
  public func plausibleValues(for query: Embedding) -> [String] {
    zip(weights.shortfalls(query), values).filter { Double($0.0) <= validation.margin }
      .sorted(by: <).map(\.1)
  }

  /// Returns the first of a case's label values that is one of the head's classes, in the head's
  /// spelling. Capitals do not matter.
  public func knownValue(among stated: [String]) -> String? {
    stated.lazy.compactMap { one in values.first { $0.lowercased() == one.lowercased() } }.first
  }

  /// The most values of a label (classes) that a head distinguishes. If there are more, the most
  /// frequent ones are kept. The limit bounds the time of a fit and of a query.
  public static let maximumClasses = 100
  public static let maximumPictures = 10_000
  private static let maximumAnchors = 1024
  static let fewestPatients = 3
}

extension Head {
  /// Fits and validates a head for a label key, such as `diagnosis`. Takes up to a few seconds.
  /// Throws unless two classes have three patients each.
  /// - Parameters:
  ///   - key: the label key.
  ///   - pictures: the labelled pictures in random order. Their class numbers may be any integers.
  ///   - spread: the scale of the encoder's distances; see ``EncoderCalibration/spread(of:)``.
  ///   - value: a function that returns the label value of a class number.
  public init(
    key: String, _ pictures: [LabelledPicture], spread: Double,
    value: (_ label: Int) -> String = { "\($0)" }
  ) throws(TooFewLabels) {
    let sample = pictures.prefix(Self.maximumPictures)
    let patients = Dictionary(grouping: sample, by: \.label).mapValues {
      Set($0.map(\.patient)).count
    }
    let kept = patients.filter { $1 >= Self.fewestPatients }.sorted {
      ($1.value, $0.key) < ($0.value, $1.key)
    }
    .prefix(Self.maximumClasses).map(\.key).sorted()
    let numbers = Dictionary(uniqueKeysWithValues: zip(kept, 0...))
    let examples = sample.compactMap { picture in
      numbers[picture.label].map {
        LabelledPicture(
          embedding: picture.embedding, descriptor: picture.descriptor, patient: picture.patient,
          label: $0)
      }
    }
    guard kept.count >= 2 else { throw TooFewLabels() }
    let sums = HeadSums(examples, classes: kept.count)
    guard let weights = sums.solve() else { throw TooFewLabels() }
    self.init(
      key: key, values: kept.map(value), weights: weights, pictures: examples.count,
      validation: HeadValidation(
        examples, of: sums, containsThem: true, mayChooseDescriptors: true), campaign: nil,
      anchors: examples.prefix(Self.maximumAnchors).flatMap(\.embedding.unit),
      reach: 1.5 * Likeness.nothingAlikeFrom * Float(spread))
  }

  /// Returns the head to use for a query: the one whose labelled pictures are nearest to the query,
  /// among those that have passed their validation (``isUsable``). Returns nil if no such head has
  /// pictures near the query.
  ///
  /// A head whose validation recommends ranking by descriptors counts only if its label key is
  /// `preferred`, or if no other head has pictures near the query.
  ///
  /// - Parameter preferred: a label key, such as `diagnosis`. Its head wins even if another is
  ///   nearer, provided that the query is within 70 % of the distance up to which the head applies.
  public static func choose(among heads: [Head], for query: Embedding, preferring preferred: String)
    -> Head?
  {
    let unit = query.unit
    let distances = heads.map { head in
      let nearest = stride(from: 0, to: head.anchors.count, by: Embedding.count).map {
        Matrix.squaredDistance(head.anchors[$0..<$0 + Embedding.count], unit[...])
      }.min()
      return (head: head, share: (nearest ?? .infinity) / head.reach)
    }
    func rank(_ entry: (head: Head, share: Float)) -> (Int, Float, String) {
      // Up to this share the query is clearly of the labelled kind.
      (entry.head.key == preferred && entry.share < 0.7 ? 0 : 1, entry.share, entry.head.key)
    }
    let reaching = distances.filter { $0.share <= 1 }
    // A key such as the scanner must not take the encoder away from the other keys of its pictures.
    return reaching.filter { head, _ in
      head.isUsable && (!head.ranksByDescriptors || head.key == preferred || reaching.count == 1)
    }.min { rank($0) < rank($1) }?.head
  }
}
