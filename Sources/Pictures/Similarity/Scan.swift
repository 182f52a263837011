/// The distances from a query to all pictures of a set, by position.
struct Scan {
  private let set: DescriptorSet
  private(set) var distances: Distances
  /// The least distance of an embedding in the scope, divided by the spread.
  let nearestEmbedding: Float

  init(
    _ set: DescriptorSet, _ query: DescriptorQuery, _ encoded: Search.Encoded?, _ scope: SearchScope
  ) {
    self.set = set
    let size = DescriptorSet.Chunk.entryCount
    let descriptors = [UInt32](unsafeUninitializedCapacity: set.chunks.count * size) {
      distances, written in
      for (number, chunk) in set.chunks.enumerated() {
        let start = distances.baseAddress! + number * size
        chunk.distances(to: query, into: start)
        for entry in chunk.places.indices { start[entry] = min(start[entry], Distances.largest) }
        if scope.admitsAll { continue }
        for (entry, place) in chunk.places.enumerated()
        where !scope.admits(place, patient: chunk.patients[entry]) {
          start[entry] = Distances.excluded
        }
      }
      written = set.count
    }

    let hasOthers = set.embeddedCount < set.count
    var series = SeriesSet()
    var nearest = Float.infinity
    let embeddings = [Float](unsafeUninitializedCapacity: encoded == nil ? 1 : max(1, set.count)) {
      all, written in
      guard let encoded else { return }
      all.initialize(repeating: .infinity)
      for (number, chunk) in set.chunks.enumerated() {
        chunk.embeddings.forEachDistance(to: encoded.embedding) { entry, distance in
          guard descriptors[number * size + entry] != Distances.excluded else { return }
          all[number * size + entry] = distance
          nearest = min(nearest, distance)
          if hasOthers { series.insert(chunk.places[entry].series) }
        }
      }
      written = set.count
    }
    distances = Distances(descriptors: descriptors, embeddings: embeddings, encoded, scope) {
      (set.chunks[$0 / size].places[$0 % size], set.chunks[$0 / size].patients[$0 % size])
    }
    distances.embeddedSeries = hasOthers ? series : nil
    nearestEmbedding = nearest / distances.spread
  }

  /// A match by descriptors alone.
  func match(_ position: Int) -> Match {
    let (chunk, entry) = set.chunk(of: position)
    let distance = distances.descriptors[position]
    return Match(
      object: chunk.objects[entry], file: chunk.files[entry], frame: chunk.frames[entry],
      patient: chunk.patients[entry],
      series: chunk.places[entry].series, descriptorDistance: Int(distance),
      distance: Float(distance),
      isPostponed: distances.scope.postpones(chunk.places[entry], distance, embeddings: nil))
  }

  func embeddedMatch(_ position: Int) -> (
    match: Match, embedding: Embedding, descriptor: Descriptor
  )? {
    let entry = set[position]
    guard let embedding = entry.embedding else { return nil }
    var match = match(position)
    match.code = CodeQuota.Code(entry.descriptor)
    match.embeddingDistance = distances.embeddings[position] / distances.spread
    match.distance = Match.fused(
      distances.embeddings[position], distances.descriptorWeight * match.distance)
    match.isPostponed = distances.scope.postpones(
      entry.place, distances.descriptors[position], embeddings: match.embeddingDistance)
    return (match, embedding, entry.descriptor)
  }

}
