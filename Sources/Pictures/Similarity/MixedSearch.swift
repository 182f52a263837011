import ImageEncoder

/// Searches among pictures whose embeddings come from several encoders
/// (docs/design/search.md#several-encoders).
extension Search {
  /// Fetches the candidates of a query from an index, apart for each of its encoders.
  public init(
    for query: CandidateQuery, from source: (CandidateQuery) async throws -> DescriptorSet
  ) async throws {
    guard let encoded = query.encoded, encoded.slot != nil else {
      self.init(try await source(query), for: query.descriptor, in: query.scope)
      return
    }
    func part(_ encoded: Encoded, among encoders: UInt16, _ examples: [Feedback.Example])
      async throws -> Search
    {
      var scope = query.scope
      scope.encoders &= encoders
      let found = try await source(
        CandidateQuery(
          query.descriptor, encoded, examples: examples, in: scope, count: query.count,
          of: query.unit))
      return Search(found.keepingEmbeddings(of: encoded.slot), for: query.descriptor, in: scope)
    }
    // The first part also has the pictures of all encoders that have not embedded the query.
    let rest = ~SearchScope.mask(of: encoded.others.compactMap(\.slot))
    var all = try await part(encoded, among: rest, query.examples)
    for other in encoded.others {
      let own = SearchScope.mask(of: [other.slot ?? 0])
      all.others.append((try await part(other, among: own, []), other))
    }
    self = all
  }

  /// Returns the slots of the encoders whose pictures are among the nearest by descriptors. Other
  /// encoders would get no place, and need not embed the query. The encoder with most places is
  /// first; the k-th place counts 1 / k.
  public func encodersOfNearest(_ limit: Int, oneFor unit: ResultUnit) -> [UInt8] {
    let scan = Scan(pictures, query, nil, scope)
    let ranked = scan.distances.nearest(.descriptors, limit, unit).map { (scan.match($0), $0) }
      .sorted { $0.0 < $1.0 }
    var seen: Set<UInt64> = []
    var weights: [UInt8: Double] = [:]
    for (match, position) in ranked
    where seen.count < limit && seen.insert(unit.name(of: match)).inserted {
      let (chunk, entry) = pictures.chunk(of: position)
      weights[chunk.places[entry].encoder, default: 0] +=
        match.isPostponed ? 0 : 1 / Double(seen.count)
    }
    return weights.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map(\.key)
  }

  /// Ranks the pictures of each encoder, and merges the lists. The distances of two encoders have
  /// no common scale. So the descriptors, which all pictures have, give each place to one list, and
  /// its encoder chooses the picture.
  func nearestOfAll(_ limit: Int, _ unit: ResultUnit, _ encoded: Encoded?, isGuarded: Bool)
    -> Result
  {
    var first = self
    first.others = []
    let parts: [(search: Search, encoded: Encoded?)] =
      [(first, encoded)] + others.map { ($0.search, encoded == nil ? nil : $0.encoded) }
    let robust = parts.map { $0.search.nearest(limit, oneFor: unit) }
    var results = parts.map {
      $0.search.nearest(limit, oneFor: unit, encoded: $0.encoded, isGuarded: isGuarded)
    }
    let mayBeManipulated = results.contains(where: \.mayBeManipulated)
    if mayBeManipulated { results = robust }
    let placed = zip(results, robust).flatMap { result, robust in
      zip(result.matches, robust.matches).enumerated().map { rank, pair in
        var match = pair.0
        match.distance = pair.1.distance
        return (key: (match.isPostponed ? 1 : 0, match.distance, rank), match: match)
      }
    }
    let found = results.filter { !$0.matches.isEmpty }
    return Result(
      matches: unit.first(limit, of: placed.sorted { $0.key < $1.key }.map(\.match)),
      usesEmbeddings: found.contains(where: \.usesEmbeddings), mayBeManipulated: mayBeManipulated,
      nearestEmbedding: found.compactMap(\.nearestEmbedding).min(),
      hasNothingAlike: !found.isEmpty && found.allSatisfy(\.hasNothingAlike))
  }
}

extension SearchScope {
  /// Returns the value of ``encoders`` that admits these slots.
  public static func mask(of slots: some Sequence<UInt8>) -> UInt16 {
    slots.reduce(0) { $0 | 1 << UInt16($1) }
  }
}

extension Search.Weighting {
  /// The usual weighting for an encoder. A site's own choice, which is served or runs as published,
  /// ranks alone.
  ///
  /// - Parameter model: the encoder's network, or nil if an inference server runs it.
  public init(of model: EncoderModel?) {
    self = model?.configuration.isAsPublished == false ? .both : .embeddings
  }
}

extension DescriptorSet {
  /// Returns the set without the embeddings of other encoders.
  fileprivate func keepingEmbeddings(of slot: UInt8?) -> DescriptorSet {
    var kept = self
    for (number, chunk) in chunks.enumerated() {
      for (entry, place) in chunk.places.enumerated() where place.encoder != slot {
        kept.chunks[number].embeddings[entry] = nil
      }
    }
    return kept
  }
}
