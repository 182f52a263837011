/// Ranks stored pictures by their descriptors and embeddings (docs/design/search.md).
public struct Search: Sendable {
  /// The choice of the network that decides a ranking: the hash network, the encoder, or both.
  public enum Weighting: Sendable {
    case both
    /// The descriptors, which come from the hash network, decide the ranking. This is chosen if
    /// tests on labelled pictures have shown that they find the same diagnosis or other label more
    /// often.
    case descriptors
    /// The embeddings decide the ranking. This is chosen if the site has installed its own encoder,
    /// whose results would get worse if descriptors were mixed in.
    case embeddings
  }

  /// The query's embedding, with the scale of the encoder's distances (its spread), and the choice
  /// whether embeddings, descriptors or both decide the ranking.
  public struct Encoded: Sendable {
    public let embedding: Embedding
    let spread: Float
    let weighting: Weighting
    /// The slot of the encoder, if the index has embeddings of several.
    public var slot: UInt8?
    /// The query's embeddings by further encoders, whose pictures the search also ranks.
    public var others: [Encoded] = []

    public init(_ embedding: Embedding, spread: Double, weighting: Weighting = .both) {
      self.embedding = embedding
      self.spread = Float(spread)
      self.weighting = weighting
    }

    func replaced(by example: Feedback.Example) -> Encoded? {
      example.embedding.map { Encoded($0, spread: Double(spread), weighting: weighting) }
    }
  }

  /// The ranked pictures of a search, and how they were ranked.
  public struct Result: Sendable {
    /// The pictures that the search has found, the most similar first. If it has asked for one
    /// result for each patient or series, only the most similar picture of each is listed.
    public var matches: [Match]
    /// Whether the search has compared embeddings. If not, it has ranked by descriptors alone.
    public var usesEmbeddings = false
    /// Whether the query picture seems to have been altered to mislead the encoder. The results are
    /// then ranked by descriptors alone.
    public var mayBeManipulated = false
    /// The distance from the query's embedding to the nearest stored one, divided by the scale of
    /// the encoder's distances (``EncoderCalibration/spread(of:)``). It is nil if embeddings were
    /// not compared.
    public var nearestEmbedding: Float?
    public var hasNothingAlike = false
    /// The nearest pictures in their order, with several of each patient. It is empty if embeddings
    /// were not compared, or come from several encoders.
    public var shortlist: [Match] = []

    /// Whether the scope may have further pictures than ``shortlist``.
    public var isShortlistCut: Bool { shortlist.isEmpty || shortlist.count >= Search.shortlist }
  }

  let pictures: DescriptorSet
  let query: DescriptorQuery
  let scope: SearchScope
  /// The searches among the pictures of further encoders.
  var others: [(search: Search, encoded: Encoded)] = []

  /// The number of the nearest pictures of each ranking that the guard and the examples see.
  static let shortlist = 1024
  /// The number of patients that the guard needs in each shortlist.
  static let shortlistUnits = 32

  public init(
    _ pictures: DescriptorSet, for query: DescriptorQuery, in scope: SearchScope = SearchScope()
  ) {
    self.pictures = pictures
    self.query = query
    self.scope = scope
  }

  /// Returns up to `limit` pictures that are nearest to the query, and at most one of each patient
  /// or series if `unit` says so. Scans all pictures, so do not call it on an event loop.
  /// - Parameters:
  ///   - encoded: the query's embedding, or nil to rank by descriptors alone.
  ///   - isGuarded: whether to test if the query picture was altered to mislead the encoder. Pass
  ///     false if an earlier search has tested this query.
  public func nearest(
    _ limit: Int, oneFor unit: ResultUnit, encoded: Encoded? = nil, isGuarded: Bool = true
  ) -> Result {
    guard others.isEmpty else { return nearestOfAll(limit, unit, encoded, isGuarded: isGuarded) }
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
        usesEmbeddings: true, shortlist: Array(all.prefix(Self.shortlist)))
    }
    let nearest = scan.nearestEmbedding
    result.nearestEmbedding = nearest
    // A picture that waits for its embedding may be alike.
    result.hasNothingAlike =
      nearest >= Likeness.nothingAlikeFrom && others.allSatisfy { $0.likeness == .hardlyAlike }
    return result
  }

  /// Ranks stored pictures by relevance ``Feedback``, from examples that a person has marked as
  /// relevant or irrelevant. The candidates are the pictures near the query and near the last four
  /// relevant examples. The result may have several pictures of one patient or series.
  /// - Parameters:
  ///   - units: the number of patients, series or pictures, as `unit` says, that the caller wants.
  ///   - encoded: the query's embedding, or nil to compare descriptors. With an embedding, all
  ///     examples need one too.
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

  /// Returns the distance below which a picture counts as a changed copy: it stands out from the
  /// second or the tenth patient (a ratio test; Lowe, 2004).
  private static func copyLimit(_ distances: [Float], in sample: PictureSample) -> Float {
    let nearest = sample.nearest(10, by: distances).map { distances[$0] }
    return nearest.count < 10 ? 0 : min(nearest[2], max(0.85 * nearest[1], 0.65 * nearest[9]))
  }

  /// Ranks by descriptors. The encoder finds copies that the descriptors miss, so the two nearest
  /// patients stay first. An attack on the encoder can choose no other patient.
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

  /// Merges two rankings. A picture without an embedding gets the rank that its descriptor has
  /// among the embedded ones.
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
