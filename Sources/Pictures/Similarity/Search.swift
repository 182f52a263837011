/// Ranks stored pictures by their descriptors and embeddings (docs/design/search.md).
public struct Search: Sendable {
  /// Which network decides the ranking.
  public enum Weighting: Sendable {
    case both
    /// Labels have shown that the hash network knows the classes.
    case descriptors
    /// The site has chosen its own encoder. The descriptors would dilute what that knows.
    case embeddings
  }

  /// The query's side of the encoder.
  public struct Encoded: Sendable {
    public let embedding: Embedding
    let spread: Float
    let weighting: Weighting

    public init(_ embedding: Embedding, spread: Double, weighting: Weighting = .both) {
      self.embedding = embedding
      self.spread = Float(spread)
      self.weighting = weighting
    }

    func replaced(by example: Feedback.Example) -> Encoded? {
      example.embedding.map { Encoded($0, spread: Double(spread), weighting: weighting) }
    }
  }

  public struct Result: Sendable {
    /// The best picture of each unit, the nearest first.
    public var matches: [Match]
    /// False if the ranking is that of the descriptors.
    public var usesEmbeddings = false
    /// The guard has objected, so the ranking is that of the descriptors.
    public var mayBeManipulated = false
    /// e of the nearest embedded picture, divided by the encoder's spread.
    public var nearestEmbedding: Float?
    public var hasNothingAlike = false
  }

  private let pictures: DescriptorSet
  private let query: DescriptorQuery
  private let scope: SearchScope

  /// The guard and the examples see this many of the nearest pictures of each ranking.
  static let shortlist = 1024
  /// The guard needs this many patients in each shortlist.
  static let shortlistUnits = 32

  public init(
    _ pictures: DescriptorSet, for query: DescriptorQuery, in scope: SearchScope = SearchScope()
  ) {
    self.pictures = pictures
    self.query = query
    self.scope = scope
  }

  /// Scans all pictures, so do not call it on an event loop.
  /// - Parameters:
  ///   - encoded: nil ranks by descriptors alone.
  ///   - isGuarded: false is for a query that the guard has seen already.
  public func nearest(
    _ limit: Int, oneFor unit: ResultUnit, encoded: Encoded? = nil, isGuarded: Bool = true
  ) -> Result {
    let scan = Scan(pictures, query, encoded, scope)
    func robust() -> Result {
      let matches = scan.distances.nearest(.descriptors, limit, unit).map(scan.match)
      return Result(matches: unit.first(limit, of: matches.sorted()))
    }
    guard let encoded, limit > 0 else { return robust() }
    let lists = [Distances.Order.fused, .embeddedByDescriptors].flatMap {
      scan.distances.nearest($0, max(limit, Self.shortlistUnits), unit, pictures: Self.shortlist)
    }
    let entries = Set(lists).sorted().compactMap(scan.embeddedMatch)
    if entries.isEmpty { return robust() }
    let sample = PictureSample(entries.map { ($0.embedding, $0.descriptor, $0.match.patient) })
    var matches = entries.map(\.match)
    let copyBelow = Self.copyLimit(matches.map(\.distance), in: sample)
    for at in matches.indices { matches[at].standsOut = matches[at].distance < copyBelow }
    let others = scan.distances.nearest(.withoutEmbedding, limit, unit).map(scan.match)
    var result: Result
    if isGuarded,
      QueryGuard.objects(to: matches, in: sample, isFused: encoded.weighting != .embeddings)
    {
      result = robust()
      result.mayBeManipulated = true
    } else {
      if encoded.weighting == .descriptors { Self.rankByDescriptors(&matches, in: sample) }
      let all = Self.merged(others, into: matches)
      let kind =
        isGuarded && encoded.weighting == .both
        ? CodeQuota.knownKind(
          among: entries.map { ($0.match, $0.embedding) }, spread: encoded.spread) : []
      let first = CodeQuota.first(of: all, like: kind, unit)
      result = Result(
        matches: unit.first(limit, of: first + all.filter { !first.contains($0) }),
        usesEmbeddings: true)
    }
    let nearest = scan.nearestEmbedding
    result.nearestEmbedding = nearest
    // A picture that waits for its embedding may be alike.
    result.hasNothingAlike =
      nearest >= Likeness.nothingAlikeFrom && others.allSatisfy { $0.likeness == .hardlyAlike }
    return result
  }

  /// Orders the pictures near the query and near its liked examples by a ``Feedback``.
  /// - Parameter encoded: nil compares descriptors. Otherwise all examples need an embedding.
  public func refined(
    by examples: [Feedback.Example], units: Int, of unit: ResultUnit, encoded: Encoded?
  ) -> [Match] {
    let scan = Scan(pictures, query, encoded, scope)
    let order = encoded == nil ? Distances.Order.descriptors : .fused
    var positions = Set(
      scan.distances.nearest(order, units + examples.count, unit, pictures: Self.shortlist))
    for example in Feedback.scanned(among: examples) {
      let own = encoded?.replaced(by: example)
      positions.formUnion(
        Scan(pictures, DescriptorQuery(example.descriptor), own, scope)
          .distances.nearest(order, 1, .picture, pictures: Self.shortlist / 16))
    }
    let candidates = positions.sorted()
    let first = Feedback.Example(
      descriptor: query.descriptor, embedding: encoded?.embedding, isLiked: true)
    let scores = Feedback(examples: [first] + examples).scores(of: candidates.map { pictures[$0] })
    return zip(candidates, scores).map { position, score in
      var match =
        (encoded == nil ? nil : scan.embeddedMatch(position)?.match) ?? scan.match(position)
      match.distance = -score
      return match
    }.sorted()
  }

  /// A changed copy stands out from the second or the tenth patient (a ratio test; Lowe, 2004).
  private static func copyLimit(_ distances: [Float], in sample: PictureSample) -> Float {
    let nearest = sample.nearest(10, by: distances).map { distances[$0] }
    return nearest.count < 10 ? 0 : min(nearest[2], max(0.85 * nearest[1], 0.65 * nearest[9]))
  }

  /// The encoder finds copies that the descriptors miss, so the two nearest patients stay first. An
  /// attack on the encoder can choose no other patient.
  private static func rankByDescriptors(_ matches: inout [Match], in sample: PictureSample) {
    let fused = matches.map { $0.isPostponed ? .infinity : $0.distance }
    let nearest = sample.nearest(3, by: fused)
    let patients = nearest.prefix(2).map { matches[$0].patient }
    let limit = nearest.last.map { fused[$0] } ?? 0
    for (at, match) in matches.enumerated() {
      matches[at].distance =
        fused[at] <= limit && patients.contains(match.patient)
        ? fused[at] / limit * Match.descriptorOffset
        : Float(match.descriptorDistance) + Match.descriptorOffset
    }
  }

  /// A picture without an embedding gets the rank that its descriptor has among the embedded ones.
  private static func merged(_ others: [Match], into embedded: [Match]) -> [Match] {
    if others.isEmpty { return embedded.sorted() }
    let distances = embedded.map(\.distance).sorted()
    let descriptors = embedded.map { Float($0.descriptorDistance) + Match.descriptorOffset }
      .sorted()
    var rank = 0
    let placed = others.sorted { $0.descriptorDistance < $1.descriptorDistance }.map { other in
      var other = other
      let own = Float(other.descriptorDistance) + Match.descriptorOffset
      while rank < descriptors.count - 1, descriptors[rank] < own { rank += 1 }
      other.distance = max(
        rank > 0 ? distances[rank - 1] : 0, distances[rank] * own / descriptors[rank])
      return other
    }
    return (embedded + placed).sorted()
  }
}
