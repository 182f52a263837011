import Messages
import SQLite

/// Id, instance token and salt of up to eight consecutive files: a row of the table `files`.
///
/// The row begins with two bytes whose bits say which files have a token, and which a salt.
struct FileGroup {
  /// The key of the row: the number of the object, followed by six bits for the number of the
  /// group.
  let place: Int64
  var files: [ObjectFile] = []

  static let size = 8
  private static let bits: Int64 = 6
  private static let valueBytes = 16

  static func place(ofFile number: UInt32, in object: Int64) -> Int64 {
    object << bits + Int64(number) / Int64(size)
  }

  /// The first and the last place of an object.
  static func places(of object: Int64) -> [DatabaseValue] {
    [.integer(object << bits), .integer((object + 1) << bits - 1)]
  }

  var object: Int64 { place >> Self.bits }

  var bytes: [UInt8] {
    var bytes: [UInt8] = [0, 0]
    for (at, file) in files.enumerated() {
      if !file.instanceToken.isEmpty { bytes[0] |= 1 << at }
      if !file.salt.isEmpty { bytes[1] |= 1 << at }
      for value in [file.fileID, file.instanceToken, file.salt] { bytes += value }
    }
    return bytes
  }
}

extension FileGroup {
  /// Reads the columns `place` and `names`.
  init(_ row: Database.Row) {
    self.init(place: row.integer(0))
    let bytes = row.blob(1)
    var rest = bytes.dropFirst(2)
    func next(if isPresent: Bool) -> [UInt8] {
      guard isPresent else { return [] }
      defer { rest = rest.dropFirst(Self.valueBytes) }
      return Array(rest.prefix(Self.valueBytes))
    }
    let first = Int(place - object << Self.bits) * Self.size
    for at in 0..<Self.size where !rest.isEmpty {
      files.append(
        ObjectFile(
          number: UInt32(first + at), fileID: next(if: true),
          instanceToken: next(if: bytes[0] >> at & 1 == 1),
          salt: next(if: bytes[1] >> at & 1 == 1)))
    }
  }
}
