import Similarity

/// A measurement of what the search loses by its two stages, of which the first picks a shortlist
/// by sketches and the second ranks only that list.
///
/// For each query, an exact scan of all embeddings finds the ten most similar patients, without the
/// query's own. The recall is the share of these ten that the two stages find too.
package struct ShortlistRecall {
  package let pictures: Int
  package let queries: Int
  /// The mean recall of the two-stage search with its usual settings: the share of the ten most
  /// similar patients, by an exact scan, that it finds too. The first stage keeps as many
  /// candidates as a daemon would for this number of pictures, and the check for adversarial
  /// queries is on.
  package private(set) var usual = 0.0
  /// An estimate of the two-stage search's mean recall in an archive of 7.6 million pictures.
  /// Recall is the share of the ten most similar patients, by an exact scan, that the search finds
  /// too.
  ///
  /// The first stage keeps the same small fraction of the measured pictures as it would keep of
  /// that archive, but at least ten patients. These are too few for the check for adversarial
  /// queries, so that check is off, also in the exact scan.
  package private(set) var scaled = 0.0
  /// The mean number of embeddings that the second stage of a search reads for a query, in the
  /// measurement ``scaled``. There, the first stage keeps the same small fraction of the pictures
  /// as it would keep of an archive with 7.6 million.
  package private(set) var scaledReads = 0.0

  /// The number of pictures in a hospital's archive: 400,000 series of 19 key slices.
  private static let hospital = 7_600_000

  package init(
    _ manifest: SearchManifest, _ networks: SearchNetworks,
    progress: @Sendable (Int, Int) throws -> Void
  ) throws {
    let database = try SearchDatabase(manifest, networks, progress: progress)
    let entries = database.entries
    pictures = entries.count
    queries = min(500, pictures)
    let parts = stride(from: 0, to: pictures, by: PictureSegment.capacity).map {
      Array(entries[$0...].prefix(PictureSegment.capacity))
    }
    let segments = parts.map { PictureSegment($0.map { [$0] }) }
    var small = Shortlist.Size(forPictures: Self.hospital)
    small.blocks = 1 + small.blocks * pictures / Self.hospital
    small.pictures = 1 + small.pictures * pictures / Self.hospital

    func trial(_ number: Int, _ size: Shortlist.Size?) -> (recall: Double, reads: Int) {
      let query = database.stored[number]
      let encoded = database.encoded(query)
      let patient = entries[number].patient
      let wanted = CandidateQuery(
        query.query, encoded, in: database.scope(besides: patient), count: 10, of: .patient)
      var set = DescriptorSet()
      for (part, slots) in zip(parts, Shortlist.slots(in: segments, for: wanted, size: size)) {
        for slot in slots { set.append(part[slot]) }
      }
      let found = Search(set, for: query.query).nearest(
        10, oneFor: .patient, encoded: encoded, isGuarded: size == nil
      ).matches.map(\.patient)
      let exact = database.search(query, .withoutLabels, besides: patient, isGuarded: size == nil)
        .matches
      return (
        Double(exact.count { found.contains($0.patient) }) / Double(max(1, exact.count)), set.count
      )
    }
    for number in 0..<queries {
      try progress(number, queries)
      let short = trial(number, small)
      usual += trial(number, nil).recall / Double(queries)
      scaled += short.recall / Double(queries)
      scaledReads += Double(short.reads) / Double(queries)
    }
  }
}
