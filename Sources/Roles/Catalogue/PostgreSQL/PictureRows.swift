import Base
import PostgreSQL
import Similarity

/// The tables `pictures_0` to `pictures_15`, called parts. An erasure rewrites only the part with
/// its object, and each shard holds whole parts.
enum PictureRows {
  static let parts = 16
  static let definition = """
    object BYTEA NOT NULL, file BIGINT NOT NULL, frame BIGINT NOT NULL, patient BIGINT NOT NULL,
    series BIGINT NOT NULL, plane BIGINT NOT NULL, traits BIGINT NOT NULL,
    descriptor BYTEA NOT NULL, embedding halfvec(\(Embedding.count)),
    appearance halfvec(\(Descriptor.appearanceBytes)) NOT NULL
    """
  static let columns = "object, frame, patient, series, plane, traits, file, descriptor, embedding"

  static func part(of object: ObjectID) -> Int { Int(object.bytes[15]) % parts }

  static func insertion(of pictures: [DescriptorSet.Entry]) -> (
    sql: String, values: [Connection.Value]
  ) {
    let rows = pictures.map { "(?, ?, ?, ?, ?, ?, ?, ?, ?, \($0.embedding == nil ? "NULL" : "?"))" }
    let values = pictures.flatMap { picture in
      let place = picture.place
      let descriptor = picture.descriptor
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
    let place = PictureProperties(
      series: UInt32(truncatingIfNeeded: row.integer(3)),
      plane: UInt8(truncatingIfNeeded: row.integer(4)),
      traits: UInt8(truncatingIfNeeded: row.integer(5)))
    return DescriptorSet.Entry(
      object: object, file: UInt16(truncatingIfNeeded: row.integer(6)),
      frame: UInt32(truncatingIfNeeded: row.integer(1)), descriptor: descriptor,
      patient: UInt64(bitPattern: row.integer(2)), place: place,
      embedding: Embedding(bytes: bytes(ofVector: row.blob(8))))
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

  static func vector(_ values: ArraySlice<Int8>) -> Connection.Value {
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
