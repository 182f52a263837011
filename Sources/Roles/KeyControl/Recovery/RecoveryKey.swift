import Base
import Enrollment
import Shadows

/// The key on the recovery sheet. It decrypts the root, and so the archive
/// (docs/formats/journal.md#the-sheet).
package struct RecoveryKey: Sendable {
  /// The reason why a recovery key cannot be read from the given sheets.
  package enum Failure: Error, Equatable, CustomStringConvertible {
    case missingLine(Int, sheet: String)
    /// The group is known if one wrong digit explains the line's check.
    case mistypedLine(Int, group: Int?, sheet: String)
    case tooFewSheets(given: Int, needed: Int)
    case mixedSheets

    package var description: String {
      switch self {
      case .missingLine(let line, let sheet):
        "\(sheet): line \(line) of the recovery key is missing"
      case .mistypedLine(let line, let group, let sheet):
        "\(sheet): line \(line) of the recovery key is mistyped"
          + (group.map { ", probably in group \($0)" } ?? "")
      case .tooFewSheets(let given, let needed):
        "this recovery key takes \(needed) different sheets, not \(given)"
      case .mixedSheets: "these lines or sheets belong to different recovery keys"
      }
    }
  }

  /// The first line of a printed sheet.
  static let title = "SFMedIR recovery sheet"
  private static let byteCount = 32
  /// The size of a sheet's header: the number of needed sheets, the sheet's own number, and two
  /// bytes that identify the key.
  private static let headerBytes = 4

  private let secret: SecretBytes

  init() { secret = SecretBytes(randomCount: Self.byteCount, entropy: Runtime.entropy) }

  /// Reads the recovery key from the text of its sheet, or of enough sheets if the key is split.
  /// Other text than the lines of the key is ignored. A sheet's `name` serves only for errors.
  package init(sheets: [(name: String, text: [UInt8])]) throws(Failure) {
    var values: [[UInt8]] = []
    var headers: [[UInt8]] = []
    defer { for place in values.indices { zero(&values[place]) } }
    for sheet in sheets {
      var bytes = try SheetLines(sheet.text).bytes(of: sheet.name)
      defer { zero(&bytes) }
      let header = Array(bytes[..<Self.headerBytes])
      guard header[1] > 0, header[2...] == (headers.first ?? header)[2...] else {
        throw .mixedSheets
      }
      if headers.contains(where: { $0[1] == header[1] }) { continue }
      headers.append(header)
      values.append(Array(bytes[Self.headerBytes...]))
    }
    let needed = max(1, Int(headers.first?[0] ?? 1))
    guard values.count >= needed else { throw .tooFewSheets(given: values.count, needed: needed) }
    if needed > 1 {
      let indices = headers.prefix(needed).map { Int($0[1]) }
      values.append(KeySharing.value(at: 0, indices: indices, shares: Array(values.prefix(needed))))
    }
    secret = SecretBytes(values[values.count - 1])
    guard tag[...] == headers[0][2...] else { throw .mixedSheets }
  }

  /// The derived key that seals the root. The key store has only this key, so it cannot print the
  /// sheet again.
  var rootKey: SealKey {
    var bytes = secret.withBytes {
      HKDF.derive(salt: [], inputKeyMaterial: $0, info: "SFMedIR/root/1", byteCount: 32)
    }
    defer { zero(&bytes) }
    return SealKey(secret: SecretBytes(bytes))
  }

  private var tag: [UInt8] { Array(rootKey.identifier.prefix(2)) }

  /// Writes one sheet to each path. Throws if a file exists.
  func write(to paths: [String], needed: Int = 1, cluster: String) throws {
    var values = secret.withBytes { key in
      needed == 1
        ? [key.map { $0 }]
        : KeySharing.split(
          key, threshold: needed, shadowCount: paths.count, entropy: Runtime.entropy)
    }
    defer { for place in values.indices { zero(&values[place]) } }
    for (place, path) in paths.enumerated() {
      var bytes = [UInt8(needed), UInt8(place + 1)] + tag + values[place]
      let share =
        needed == 1 ? "" : "Sheet \(place + 1) of \(paths.count). It takes any \(needed).\n"
      var text = Array(Self.heading(cluster, share).utf8)
      // A reallocation would leave a copy of the key in memory.
      text.reserveCapacity(4096)
      defer {
        zero(&bytes)
        zero(&text)
      }
      for line in 1...SheetLines.count { Self.append(line, of: bytes, to: &text) }
      text += Self.instructions.utf8
      try writeNewFile(text, to: path)
    }
  }

  private static func heading(_ cluster: String, _ share: String) -> String {
    let day = timeText(Runtime.clock.wallTime()).prefix(10)
    return """
      \(title)

      Cluster '\(cluster)', made on \(day)
      \(share)

      """
  }

  private static let instructions = """

    This key and the slaves' folders or buckets restore the whole archive.
    They also open all files of all sites. Print this sheet twice, and lock
    the copies away in two buildings. Leave no copy on a server.

    Type the six lines with their numbers into a file, or after '--key -'.

      sfmedir check   SLAVE... --key FILE                 tests all bytes
      sfmedir restore SLAVE... --key FILE --files FOLDER  writes plain files
      sfmedir restore SLAVE... --key FILE --install       replaces the server

    """

  // MARK: Lines

  private static let digits = Array("0123456789ABCDEF".utf8)

  private static func append(_ line: Int, of bytes: [UInt8], to text: inout [UInt8]) {
    let own = bytes[((line - 1) * SheetLines.bytesInLine)...].prefix(SheetLines.bytesInLine)
    let check = SheetLines.check(line, own)
    text += "    \(line):".utf8
    for (place, byte) in [own, [UInt8(check >> 8), UInt8(check & 0xFF)]].joined().enumerated() {
      if place % 2 == 0 { text += " ".utf8 }
      text.append(digits[Int(byte >> 4)])
      text.append(digits[Int(byte & 15)])
    }
    text += "\n".utf8
  }
}
