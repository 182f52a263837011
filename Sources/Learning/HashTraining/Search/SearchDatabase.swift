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
    /// Of the canvas. Exact copies have the same.
    let digest: [UInt8]
    let embedding: Embedding?
    let cells: PatchCells?
  }

  /// How a query is ranked.
  enum Ranking {
    case robust, withoutLabels, withLabels
  }

  let networks: SearchNetworks
  private(set) var rows: [SearchManifest.Row] = []
  private(set) var stored: [Described] = []
  /// By set. Nil if it has too few labels.
  private(set) var heads: [Head?] = []
  /// The frame of an entry is the number of its row, and its series that of its set.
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
    var table = DescriptorTable()
    for case (let row, let picture?) in Array(zip(manifest.rows, described)).shuffled(
      using: &random)
    {
      var id = [UInt8](repeating: 0, count: 8)
      id.append(bigEndian: UInt64(rows.count))
      guard let image = ObjectID(id) else { preconditionFailure("16 bytes are not an image id") }
      table.insert(
        .init(
          object: image, frame: UInt32(rows.count), descriptor: picture.query.descriptor,
          patient: row.patient,
          place: SeriesPlace(series: UInt32(row.set)), embedding: picture.embedding))
      rows.append(row)
      stored.append(picture)
    }
    pictures = table.pictures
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

  /// The ten nearest other patients.
  func search(
    _ query: Described, _ ranking: Ranking, besides patient: UInt64, isGuarded: Bool = true
  ) -> Search.Result {
    var scope = SearchScope()
    scope.omittedPatient = patient
    return search(query, ranking, 10, oneFor: .patient, in: scope, isGuarded: isGuarded)
  }

  func search(
    _ query: Described, _ ranking: Ranking, _ count: Int, oneFor unit: ResultUnit,
    in scope: SearchScope = SearchScope(),
    isGuarded: Bool = true
  ) -> Search.Result {
    let encoded = (ranking == .robust ? nil : query.embedding).map {
      Search.Encoded(
        $0, spread: networks.spread, head: ranking == .withLabels ? head(for: query) : nil)
    }
    return Search(pictures, for: query.query, in: scope).nearest(
      count, oneFor: unit, encoded: encoded, isGuarded: isGuarded)
  }

  /// The share of the results that have the class of a picture.
  func precision(_ matches: [Match], for number: Int) -> Double {
    Double(matches.count { rows[Int($0.frame)].label == rows[number].label })
      / Double(max(1, matches.count))
  }

  /// The same for the masters' ranking: by Hamming distance, then by id.
  func precisionByCode(for number: Int) -> Double {
    var (seen, same): (Set, Int) = ([rows[number].patient], 0)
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

  /// The same for random pictures of other patients of its set.
  func chance(of number: Int) -> Double {
    let others = rows.lazy.filter {
      $0.set == rows[number].set && $0.patient != rows[number].patient
    }
    return Double(others.count { $0.label == rows[number].label }) / Double(max(1, others.count))
  }
}

/// The hash network, and perhaps an encoder.
package struct SearchNetworks: Sendable {
  let model: HashModel
  let encoder: EncoderModel?
  private let transformer: VisionTransformer?
  private let cache: String?

  var spread: Double { encoder?.configuration.spread ?? 1 }

  /// - Parameter cache: a folder that keeps embeddings for later runs.
  package init(model: HashModel, encoder: EncoderModel?, cache: String?) {
    (self.model, self.encoder, self.cache) = (model, encoder, cache)
    transformer = encoder.map { VisionTransformer($0) }
  }

  private func input(of picture: QueryPicture) -> [UInt8] {
    ShownImage(planes: picture.planes).fitted(side: EncoderConfiguration.side)
  }

  func encode(_ picture: QueryPicture) -> EncodedPicture? {
    transformer.flatMap {
      EncodedPicture(tokens: $0.tokens(of: input(of: picture)), $0.configuration)
    }
  }

  func describe(_ picture: QueryPicture, caches: Bool = false) throws -> SearchDatabase.Described {
    let (description, query) = model.query(for: picture.measured)
    var bytes: [UInt8] = []
    if let encoder {
      let path = cache.flatMap {
        caches ? "\($0)/\(sha256(encoder.version.utf8 + input(of: picture)).hex)" : nil
      }
      bytes = path.flatMap { try? Runtime.disk.read($0, maximumBytes: 4096) } ?? []
      if bytes.count != Embedding.count + PatchCells.byteCount, let encoded = encode(picture) {
        bytes = encoded.embedding.bytes + PatchCells(encoded).bytes
        if let path { try Runtime.disk.write(bytes, to: path) }
      }
    }
    return SearchDatabase.Described(
      code: description.code, query: query,
      digest: sha256(description.canvas.samples.map { UInt8($0) }),
      embedding: Embedding(bytes: Array(bytes.prefix(Embedding.count))),
      cells: PatchCells(bytes: Array(bytes.dropFirst(Embedding.count))))
  }
}
