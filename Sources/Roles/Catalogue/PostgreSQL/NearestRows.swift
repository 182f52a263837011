import Base
import PostgreSQL
import Similarity

/// Asks PostgreSQL for the pictures that are nearest by embedding, by appearance, and by that of
/// the mirror image.
struct NearestRows {
  private struct Vector {
    let column: String
    let distance: String
    let values: ArraySlice<Int8>
  }

  private let query: CandidateQuery
  private let connection: Connection
  private let schema: String
  /// The numbers of the picture tables on each shard. It is empty if the main server has all
  /// tables.
  private var shards: [String: [Int]] = [:]

  /// The number of pictures that a search compares for each vector, as ``Search`` does.
  private static let shortlist = 1024
  /// The most pictures from one table. This is twice its even share, because the nearest pictures
  /// are not spread evenly.
  private static let perPart = 2 * shortlist / PictureRows.parts
  /// The most admitted series whose pictures are compared exactly, without the approximate index.
  private static let fewSeries = 2000
  /// The most queries for one vector. One patient may have all nearest pictures, so each further
  /// query leaves out the patients that were found so far.
  private static let maximumRounds = 16

  /// Connects to the shards. After an error the connection must be discarded, because answers of
  /// shards may still be pending on it.
  init(_ query: CandidateQuery, in schema: String, on connection: Connection) throws {
    self.query = query
    self.connection = connection
    self.schema = schema
    let parts = try connection.all("SELECT shard, number FROM parts WHERE shard <> ''") {
      ($0.text(0), Int($0.integer(1)))
    }
    for (shard, number) in parts { shards[shard, default: []].append(number) }
    for shard in shards.keys {
      try connection.query(
        "SELECT dblink_connect($1, $1) WHERE $1 <> ALL (coalesce(dblink_get_connections(), '{}'))",
        [.text(shard)])
    }
  }

  func pictures() throws -> DescriptorSet {
    let vectors =
      query.embeddings.map { Vector(column: "embedding", distance: "<=>", values: $0.values[...]) }
      + query.descriptor.distantViews.map {
        Vector(column: "appearance", distance: "<->", values: $0)
      }
    var pictures = DescriptorSet()
    var known: [ObjectID: Set<UInt64>] = [:]
    let deadline = Instant.now + .seconds(10)
    for vector in vectors {
      var units: Set<UInt64> = []
      for _ in 0..<Self.maximumRounds {
        let found =
          try shards.isEmpty
          ? ofMainServer(vector, besides: units) : ofShards(vector, besides: units)
        for case let entry? in found {
          units.insert(query.unit == .patient ? entry.patient : UInt64(entry.place.series))
          if known[entry.object, default: []].insert(UInt64(entry.file) << 32 | UInt64(entry.frame))
            .inserted
          {
            pictures.append(entry)
          }
        }
        if query.unit == .picture || units.count >= query.count
          || found.count < Self.shortlist / PictureRows.parts || deadline < .now
        {
          break
        }
      }
    }
    return pictures
  }

  /// A bit for each admitted series, and a last byte of zeros; nil unless more than `fewSeries` are
  /// admitted.
  private var bitmap: [UInt8]? {
    query.scope.series.flatMap { $0.count > Self.fewSeries ? $0.bitmap + [0] : nil }
  }

  private func ofMainServer(_ vector: Vector, besides units: Set<UInt64>) throws -> [DescriptorSet
    .Entry?]
  {
    try connection.all(
      selection(
        vector, from: Array(0..<PictureRows.parts), besides: units, vector: "$1", bitmap: "$2"),
      [PictureRows.vector(vector.values)] + (bitmap.map { [.bytes($0)] } ?? [])
    ) { PictureRows.read($0) }
  }

  /// Queries all shards at once. Each merges its parts, and sends its embeddings in their binary
  /// form. Foreign tables would print and parse each number.
  private func ofShards(_ vector: Vector, besides units: Set<UInt64>) throws -> [DescriptorSet
    .Entry?]
  {
    let values = "'[\(vector.values.map(String.init).joined(separator: ","))]'"
    let bits = "decode('\(bitmap?.hex ?? "")', 'hex')"
    let columns = PictureRows.columns.replacing("embedding", with: "halfvec_send(embedding)")
    for (shard, parts) in shards {
      let rows = selection(vector, from: parts, besides: units, vector: values, bitmap: bits)
      let sent = try connection.all(
        "SELECT dblink_send_query($1, $2)",
        [.text(shard), .text("SELECT \(columns) FROM (\(rows)) nearest")]
      ) { $0.integer(0) }
      guard sent == [1] else { throw PostgreSQLError("shard \(shard): it does not take the query") }
    }
    let answer = """
      SELECT * FROM dblink_get_result($1) AS nearest (
        object BYTEA, frame BIGINT, patient BIGINT, series BIGINT, plane BIGINT, traits BIGINT,
        file BIGINT, descriptor BYTEA, embedding BYTEA)
      """
    // The second call finds the end of the answer.
    return try shards.keys.flatMap {
      try connection.all("\(answer) UNION ALL \(answer)", [.text($0)]) { PictureRows.read($0) }
    }
  }

  /// Returns the query for these parts' share of the shortlist. `vector` and `bitmap` are SQL
  /// expressions.
  private func selection(
    _ kind: Vector, from parts: [Int], besides units: Set<UInt64>, vector: String,
    bitmap bits: String
  ) -> String {
    func list(_ numbers: some Sequence<Int64>) -> String {
      "'{\(numbers.map(String.init).joined(separator: ","))}'::bigint[]"
    }
    let scope = query.scope
    var rules = ["\(kind.column) IS NOT NULL"]
    var order = "\(kind.column) \(kind.distance) \(vector)::halfvec"
    if let bitmap {
      rules.append("get_bit(\(bits), int8smaller(series, \(8 * bitmap.count - 1))) <> 0")
    } else if let series = scope.series {
      rules.append("series = ANY (\(list(series.members.map(Int64.init))))")
      // Adding 0 keeps the planner from using the approximate index.
      order = "(\(order)) + 0"
    }
    if scope.planes != .max {
      rules.append("plane = ANY (\(list((0..<64).filter { scope.planes >> $0 & 1 == 1 })))")
    }
    if scope.encoders != .max {
      rules.append("traits / 16 = ANY (\(list((0..<16).filter { scope.encoders >> $0 & 1 == 1 })))")
    }
    let omitted = [
      ("patient", scope.omittedPatient), ("series", scope.omittedSeries.map(UInt64.init)),
    ]
    for (name, own) in omitted {
      let isUnit = (name == "patient") == (query.unit == .patient)
      let all = (own.map { [$0] } ?? []) + (isUnit ? units : [])
      if !all.isEmpty { rules.append("\(name) <> ALL (\(list(all.map(Int64.init(bitPattern:)))))") }
    }
    let selections = parts.map {
      """
      (SELECT \(PictureRows.columns), \(order) AS distance FROM \(schema).pictures_\($0)
      WHERE \(rules.joined(separator: " AND ")) ORDER BY distance LIMIT \(Self.perPart))
      """
    }
    // The outer query makes the SQL valid for a single part too, which has an ORDER BY of its own.
    return "SELECT * FROM (\(selections.joined(separator: " UNION ALL "))) parts"
      + " ORDER BY distance LIMIT \(Self.shortlist * parts.count / PictureRows.parts)"
  }
}
