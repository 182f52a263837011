/// What a search has learned from the labels of one key: which values are plausible for a picture
/// (docs/design/heads.md).
public struct Head: Sendable {
  /// Why labels give no head.
  public struct TooFewLabels: Error, Sendable, CustomStringConvertible {
    public var description: String {
      "it needs two values with \(Head.fewestPatients) embedded patients each"
    }
  }

  public let key: String
  /// The value of each class.
  public let values: [String]
  public let weights: HeadWeights
  public let pictures: Int
  public let validation: HeadValidation
  /// Nil unless several sites have fitted it.
  public let campaign: String?
  /// Embeddings that stand for the labelled pictures: [anchor][768].
  let anchors: [Float]
  /// The head is for queries within this squared distance of an anchor.
  let reach: Float

  public var isUsable: Bool { validation.verdict != .nothing }
  public var ranksByDescriptors: Bool { validation.verdict == .descriptors }

  /// The values that the head cannot tell from the one that it prefers, that one first.
  public func plausibleValues(for query: Embedding) -> [String] {
    zip(weights.shortfalls(query), values).filter { Double($0.0) <= validation.margin }
      .sorted(by: <).map(\.1)
  }

  /// The first of a case's values that is a class, as the head writes it.
  public func knownValue(among stated: [String]) -> String? {
    stated.lazy.compactMap { one in values.first { $0.lowercased() == one.lowercased() } }.first
  }

  /// These limits bound the time of a fit and of a query. The most frequent classes count.
  public static let (maximumClasses, maximumPictures) = (100, 10_000)
  private static let maximumAnchors = 1024
  static let fewestPatients = 3
}

extension Head {
  /// Fits and validates a head. Takes up to a few seconds.
  /// - Parameters:
  ///   - pictures: in random order. Their labels may be any numbers.
  ///   - spread: that of the encoder.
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

  /// The head whose labelled pictures are nearest to the query, among those that have won their
  /// validation. Nil if the query is of another kind than all of them.
  /// - Parameter preferred: the key that wins if several label the same pictures.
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
