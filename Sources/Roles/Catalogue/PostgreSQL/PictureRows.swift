import Base
import PostgreSQL
import Similarity

/// The tables `pictures_0` to `pictures_15`. An erasure rewrites only one of them, and shards take
/// whole ones.
enum PictureRows {
  static let parts = 16
  static let definition = """
    object BYTEA NOT NULL, file BIGINT NOT NULL, frame BIGINT NOT NULL, patient BIGINT NOT NULL,
    series BIGINT NOT NULL, plane BIGINT NOT NULL, traits BIGINT NOT NULL,
    descriptor BYTEA NOT NULL, embedding halfvec(\(Embedding.count)),
    appearance halfvec(\(Descriptor.appearanceBytes)) NOT NULL
    """
  static let columns = "object, frame, patient, series, plane, traits, file, descriptor, embedding"

  /// A search compares this many pictures for each vector, as ``Search`` does.
  private static let shortlist = 1024
  /// Up to this many series are compared exactly.
  private static let fewSeries = 2000
  /// One patient may have all nearest pictures. Further rounds leave out the patients so far.
  private static let maximumRounds = 16

  static func part(of object: ObjectID) -> Int { Int(object.bytes[15]) % parts }

  static func insertion(of pictures: [DescriptorSet.Entry]) -> (
    sql: String, values: [Connection.Value]
  ) {
    let rows = pictures.map { "(?, ?, ?, ?, ?, ?, ?, ?, ?, \($0.embedding == nil ? "NULL" : "?"))" }
    let values = pictures.flatMap { picture in
      let (place, descriptor) = (picture.place, picture.descriptor)
      let numbers = [
        Int64(picture.frame), Int64(bitPattern: picture.patient), Int64(place.series),
        Int64(place.plane), Int64(place.traits), Int64(picture.file),
      ]
      return [Connection.Value.bytes(picture.object.bytes)] + numbers.map { .integer($0) } + [
        .bytes(descriptor.bytes), vector(descriptor.values.prefix(Descriptor.appearanceBytes)),
      ] + (picture.embedding.map { [vector($0.values[...])] } ?? [])
    }
    return (
      """
      INSERT INTO pictures_\(part(of: pictures[0].object))
      (\(columns.replacing("embedding", with: "appearance, embedding")))
      VALUES \(rows.joined(separator: ", "))
      """, values
    )
  }

  static func read(_ row: some SQLRow) -> DescriptorSet.Entry? {
    guard let object = ObjectID(row.blob(0)), let descriptor = Descriptor(bytes: row.blob(7)) else {
      return nil
    }
    let place = SeriesPlace(
      series: UInt32(truncatingIfNeeded: row.integer(3)),
      plane: UInt8(truncatingIfNeeded: row.integer(4)),
      traits: UInt8(truncatingIfNeeded: row.integer(5)))
    return DescriptorSet.Entry(
      object: object, file: UInt16(truncatingIfNeeded: row.integer(6)),
      frame: UInt32(truncatingIfNeeded: row.integer(1)), descriptor: descriptor,
      patient: UInt64(bitPattern: row.integer(2)), place: place,
      embedding: Embedding(bytes: bytes(ofVector: row.blob(8))))
  }

  /// The pictures that are nearest by embedding, by appearance, and by that of the mirror image.
  static func candidates(for query: CandidateQuery, on connection: Connection) throws
    -> DescriptorSet
  {
    let vectors =
      query.embeddings.map { ("embedding", "<=>", vector($0.values[...])) }
      + query.descriptor.distantViews.map { ("appearance", "<->", vector($0)) }
    var table = DescriptorTable()
    let deadline = Instant.now + .seconds(10)
    for (column, distance, value) in vectors {
      var units: Set<UInt64> = []
      for _ in 0..<maximumRounds {
        let (sql, values) = nearest(column, distance, query, besides: units)
        let found = try connection.all(sql, [value] + values) { read($0) }
        for case let entry? in found {
          units.insert(query.unit == .patient ? entry.patient : UInt64(entry.place.series))
          let known = table.entries(of: entry.object)
          if !known.contains(where: { $0.file == entry.file && $0.frame == entry.frame }) {
            table.insert(entry)
          }
        }
        if query.unit == .picture || units.count >= query.count || found.count < perPart
          || deadline < .now
        {
          break
        }
      }
    }
    return table.pictures
  }

  /// The parts have different shares of the nearest pictures.
  private static let perPart = 2 * shortlist / parts

  private static func nearest(
    _ column: String, _ distance: String, _ query: CandidateQuery, besides units: Set<UInt64>
  ) -> (sql: String, values: [Connection.Value]) {
    func list(_ numbers: some Sequence<Int64>) -> String {
      "'{\(numbers.map(String.init).joined(separator: ","))}'::bigint[]"
    }
    let scope = query.scope
    var (rules, values): ([String], [Connection.Value]) = (["\(column) IS NOT NULL"], [])
    var order = "\(column) \(distance) $1::halfvec"
    if let series = scope.series, series.count <= fewSeries {
      // A constant, because a rule with a cast from text is not sent to the shards.
      rules.append("series = ANY (\(list(series.members.map(Int64.init))))")
      // The sum keeps the planner from the approximate index.
      order = "(\(order)) + 0"
    } else if let bits = scope.series?.bitmap {
      rules.append("get_bit($2, int8smaller(series, \(8 * bits.count))) <> 0")
      values = [.bytes(bits + [0])]
    }
    if scope.planes != .max {
      rules.append("plane = ANY (\(list((0..<64).filter { scope.planes >> $0 & 1 == 1 })))")
    }
    let omitted = [
      ("patient", scope.omittedPatient), ("series", scope.omittedSeries.map(UInt64.init)),
    ]
    for (name, own) in omitted {
      let isUnit = (name == "patient") == (query.unit == .patient)
      let all = (own.map { [$0] } ?? []) + (isUnit ? units : [])
      if !all.isEmpty { rules.append("\(name) <> ALL (\(list(all.map(Int64.init(bitPattern:)))))") }
    }
    let selections = (0..<parts).map {
      """
      (SELECT \(columns), \(order) AS distance FROM pictures_\($0)
      WHERE \(rules.joined(separator: " AND ")) ORDER BY distance LIMIT \(perPart))
      """
    }
    return (
      selections.joined(separator: " UNION ALL ") + " ORDER BY distance LIMIT \(shortlist)", values
    )
  }

  // A halfvec has its length and a reserved number, then its values; each has 16 bits. It holds
  // signed bytes exactly.

  private static let halves = (0...UInt8.max).map {
    Float16(Int8(bitPattern: $0)).bitPattern.bigEndian
  }
  private static let signedBytes = halves.enumerated().reduce(
    into: [UInt8](repeating: 0, count: 1 << 16)
  ) {
    $0[Int($1.element)] = UInt8($1.offset)
  }

  private static func vector(_ values: ArraySlice<Int8>) -> Connection.Value {
    let halves = halves
    let words =
      [UInt16(values.count).bigEndian, 0] + values.map { halves[Int(UInt8(bitPattern: $0))] }
    return .other(words.withUnsafeBytes(Array.init))
  }

  private static func bytes(ofVector vector: [UInt8]) -> [UInt8] {
    let signedBytes = signedBytes
    return vector.withUnsafeBytes { raw in
      stride(from: 4, to: raw.count - 1, by: 2).map {
        signedBytes[Int(raw.loadUnaligned(fromByteOffset: $0, as: UInt16.self))]
      }
    }
  }
}
