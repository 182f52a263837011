import Base
import DeepHash
import ImageEncoder
import Imaging
import Similarity

/// All pictures of a manifest as a user's daemon keeps them, with a head for each set.
struct SearchDatabase: Sendable {
  /// A picture, described by both networks.
  struct Described: Sendable {
    let code: HashCode
    let query: DescriptorQuery
    /// The SHA-256 of the picture's canvas, which exact copies share.
    let digest: [UInt8]
    let embedding: Embedding?
    let cells: PatchCells?
    let size: RegionQuery.Size
  }

  /// How a query is ranked.
  enum Ranking {
    case robust, withoutLabels, withLabels
  }

  let networks: SearchNetworks
  private(set) var rows: [SearchManifest.Row] = []
  private(set) var stored: [Described] = []
  /// The head of each set, or nil for a set with too few labels.
  private(set) var heads: [Head?] = []
  /// The search entries. The frame and the series of an entry are the number of its row.
  private(set) var entries: [DescriptorSet.Entry] = []
  private var pictures = DescriptorSet()

  init(
    _ manifest: SearchManifest, _ networks: SearchNetworks,
    progress: @Sendable (Int, Int) throws -> Void
  ) throws {
    self.networks = networks
    let described = try concurrently(manifest.rows.count) { number in
      try progress(number, manifest.rows.count)
      return try QueryPicture(path: manifest.rows[number].path).map {
        try networks.describe($0, caches: true)
      }
    }
    // Image ids are random. They order equal distances, and choose the pictures of a head.
    var random = SplitMix64(seed: 1)

    for case (let row, let picture?) in Array(zip(manifest.rows, described)).shuffled(
      using: &random)
    {
      var id = [UInt8](repeating: 0, count: 8)
      id.append(bigEndian: UInt64(rows.count))
      guard let image = ObjectID(id) else { preconditionFailure("16 bytes are not an image id") }
      entries.append(
        .init(
          object: image, frame: UInt32(rows.count), descriptor: picture.query.descriptor,
          patient: row.patient,
          place: PictureProperties(series: UInt32(rows.count)), embedding: picture.embedding))
      rows.append(row)
      stored.append(picture)
    }
    for entry in entries { pictures.append(entry) }
    heads = manifest.sets.enumerated().map { set, name in
      let labelled = zip(rows, stored).filter { $0.0.set == set && $0.0.isLabelled }.compactMap {
        row, picture in
        picture.embedding.map {
          LabelledPicture(
            embedding: $0, descriptor: picture.query.descriptor, patient: row.patient,
            label: row.label)
        }
      }
      return try? Head(key: name, labelled, spread: networks.spread)
    }
  }

  func head(for query: Described) -> Head? {
    query.embedding.flatMap { Head.choose(among: heads.compactMap { $0 }, for: $0, preferring: "") }
  }

  /// Returns the nearest pictures of ten patients other than `patient`.
  func search(
    _ query: Described, _ ranking: Ranking, besides patient: UInt64, isGuarded: Bool = true
  ) -> Search.Result {
    search(query, ranking, 10, oneFor: .patient, in: scope(besides: patient), isGuarded: isGuarded)
  }

  func scope(besides patient: UInt64? = nil, where admits: ((SearchManifest.Row) -> Bool)? = nil)
    -> SearchScope
  {
    let series = admits.map { admits in
      rows.indices.filter { admits(rows[$0]) }.reduce(into: SeriesSet()) { $0.insert(UInt32($1)) }
    }
    var scope = SearchScope(series: series)
    scope.omittedPatient = patient
    return scope
  }

  /// The next ten patients, after a reader has marked these results without a mistake.
  func search(for number: Int, marking marked: Search.Result) -> [Match] {
    let examples = marked.matches.map { match in
      let picture = stored[Int(match.frame)]
      return Feedback.Example(
        descriptor: picture.query.descriptor, embedding: picture.embedding,
        isLiked: rows[Int(match.frame)].label == rows[number].label)
    }
    let patients = Set(marked.matches.map(\.patient))
    let refined = Search(
      pictures, for: stored[number].query, in: scope(besides: rows[number].patient)
    )
    .refined(
      by: examples, units: 10, of: .patient,
      encoded: marked.usesEmbeddings ? encoded(stored[number]) : nil)
    return ResultUnit.patient.first(10, of: refined.filter { !patients.contains($0.patient) })
  }

  func encoded(_ query: Described, head: Head? = nil) -> Search.Encoded? {
    let usual = Search.Weighting(of: networks.encoder?.model)
    return query.embedding.map {
      Search.Encoded(
        $0, spread: networks.spread,
        weighting: head?.ranksByDescriptors == true ? .descriptors : usual)
    }
  }

  func search(
    _ query: Described, _ ranking: Ranking, _ count: Int, oneFor unit: ResultUnit,
    in scope: SearchScope = SearchScope(),
    isGuarded: Bool = true
  ) -> Search.Result {
    let head = ranking == .withLabels ? head(for: query) : nil
    let encoded = ranking == .robust ? nil : encoded(query, head: head)
    func nearest(in scope: SearchScope, isGuarded: Bool) -> Search.Result {
      Search(pictures, for: query.query, in: scope).nearest(
        count, oneFor: unit, encoded: encoded, isGuarded: isGuarded)
    }
    var result = nearest(in: scope, isGuarded: isGuarded)
    guard let head, let encoded, result.usesEmbeddings else { return result }
    let values = head.ranksByDescriptors ? [] : head.plausibleValues(for: encoded.embedding)
    let groups = values.prefix(Differential<Match>.maximumGroups).map { value in
      let labelled = self.scope(besides: scope.omittedPatient) {
        $0.isLabelled && $0.label == Int(value)
      }
      return (value, nearest(in: labelled, isGuarded: false).matches)
    }
    let differential = Differential(nearest: result.matches) { match in
      let row = rows[Int(match.frame)]
      return .init(
        unit: unit.name(of: match),
        value: row.isLabelled ? head.knownValue(among: ["\(row.label)"]) : nil,
        isCopy: match.isCopy, standsOut: match.standsOut)
    }
    result.matches = differential.places(count, among: groups).prefix(count).map(\.item)
    return result
  }

  /// The share of the results that have the class of a picture.
  func precision(_ matches: [Match], for number: Int) -> Double {
    Double(matches.count { rows[Int($0.frame)].label == rows[number].label })
      / Double(max(1, matches.count))
  }

  /// Returns the precision of the masters' ranking: by Hamming distance, then by id.
  func precisionByCode(for number: Int) -> Double {
    var seen: Set = [rows[number].patient]
    var same = 0
    let distances = stored.map { stored[number].code.hammingDistance(to: $0.code) }
    for distance in 0...stored[number].code.length {
      for other in rows.indices where seen.count <= 10 && distances[other] == distance {
        if seen.insert(rows[other].patient).inserted, rows[other].label == rows[number].label {
          same += 1
        }
      }
    }
    return Double(same) / Double(max(1, seen.count - 1))
  }

  /// Returns the precision of random pictures of other patients in the same set.
  func chance(of number: Int) -> Double {
    let others = rows.lazy.filter {
      $0.set == rows[number].set && $0.patient != rows[number].patient
    }
    return Double(others.count { $0.label == rows[number].label }) / Double(max(1, others.count))
  }
}

/// The networks with which a search is evaluated: the hash network, and optionally an encoder.
package struct SearchNetworks: Sendable {
  /// An encoder for the evaluation, which runs in this process or on an inference server.
  package struct Encoder: Sendable {
    package let name: String
    package let version: String
    let input: EncoderInput
    let spread: Double
    let encode: @Sendable ([UInt8]) throws -> EncodedPicture?
    /// The encoder's model if it runs in this process, or nil if an inference server runs it.
    package private(set) var model: EncoderModel?

    package init(
      name: String, version: String, input: EncoderInput, spread: Double,
      encode: @escaping @Sendable ([UInt8]) throws -> EncodedPicture?
    ) {
      self.name = name
      self.version = version
      self.input = input
      self.spread = spread
      self.encode = encode
    }

    package init(_ model: EncoderModel) {
      let network = VisionTransformer(model)
      let sizes = model.configuration
      self.init(
        name: sizes.name, version: model.version, input: sizes.input,
        spread: sizes.spread
      ) {
        EncodedPicture(tokens: network.tokens(of: $0), sizes)
      }
      self.model = model
    }

    /// Embeds the middle frame of each file, on all processors. A file without a picture that
    /// searches find gives nil.
    package func embeddings(ofFiles files: [[UInt8]]) throws -> [(Embedding, time: Duration)?] {
      try concurrently(files.count) { number in
        guard let picture = QueryPicture(file: files[number]) else { return nil }
        let pixels = input.pixels(of: ShownImage(planes: picture.planes))
        let start = Instant.now
        return try encode(pixels).map { ($0.embedding, .now - start) }
      }
    }
  }

  let model: HashModel
  let encoder: Encoder?
  let cache: String?

  var spread: Double { encoder?.spread ?? 1 }

  /// Combines a hash network and an optional encoder for the evaluation of a search. `cache` is a
  /// folder that keeps embeddings for later runs, and adversarially attacked pictures.
  package init(model: HashModel, encoder: Encoder?, cache: String?) {
    self.model = model
    self.encoder = encoder
    self.cache = cache
  }

  private func input(of picture: QueryPicture) -> [UInt8] {
    (encoder?.input ?? .standard).pixels(of: ShownImage(planes: picture.planes))
  }

  func encode(_ picture: QueryPicture) throws -> EncodedPicture? {
    guard let encoder else { return nil }
    return try encoder.encode(input(of: picture))?
      .showing(encoder.input, of: (picture.measured.width, picture.measured.height))
  }

  func describe(_ picture: QueryPicture, caches: Bool = false) throws -> SearchDatabase.Described {
    let (description, query) = model.query(for: picture.measured)
    var bytes: [UInt8] = []
    if let encoder {
      let path = cache.flatMap {
        caches ? "\($0)/\(sha256(encoder.version.utf8 + input(of: picture)).hex)" : nil
      }
      bytes = path.flatMap { try? Runtime.disk.read($0, maximumBytes: 4096) } ?? []
      if bytes.count != Embedding.count + PatchCells.byteCount, let encoded = try encode(picture) {
        bytes = encoded.embedding.bytes + PatchCells(encoded).bytes
        if let path { try Runtime.disk.write(bytes, to: path) }
      }
    }
    return SearchDatabase.Described(
      code: description.code, query: query,
      digest: sha256(description.canvas.samples.map { UInt8($0) }),
      embedding: Embedding(bytes: Array(bytes.prefix(Embedding.count))),
      cells: PatchCells(bytes: Array(bytes.dropFirst(Embedding.count))),
      size: (picture.measured.width, picture.measured.height))
  }
}
