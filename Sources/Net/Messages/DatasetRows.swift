import Base

/// The ids of the typed rows of data sets, as masters and users' daemons know them
/// (docs/formats/rows.md#data-sets).
///
/// All ids have one prefix, so a user's daemon that may write these rows cannot take the id of
/// another. The cases of a set follow each other in the order of ids.
public enum DatasetRows {
  public static let setType: UInt32 = 115
  public static let caseType: UInt32 = 116
  /// The type of the row with a study's doubts. It has a token while staff must decide one.
  public static let doubtsType: UInt32 = 20
  public static let idBytes = 8
  /// The most files of one case. Its row then still fits one commit and one message.
  public static let maximumFiles = 16_384

  private static let prefix = Array("sets".utf8)

  /// The key under which masters note the sets that an erasure has changed.
  public static let erasureKey = prefix + [UInt8](repeating: 0, count: 12)

  public static func isName(_ name: RowName) -> Bool {
    name.kind == .typed && name.id.count == ObjectLimits.tokenBytes && name.id.starts(with: prefix)
  }

  /// Returns the name of the row of a set's version.
  public static func name(of set: String, version: UInt32) -> RowName {
    RowName(.typed, prefix + sha256(Array("SFMedIR/set/1 \(set):\(version)".utf8)).prefix(12))
  }

  /// Returns the name of the row of a case. The number 0 names the mark of unfinished work.
  public static func name(ofCase number: UInt32, in set: [UInt8]) -> RowName {
    var id = prefix + set
    id.append(bigEndian: number)
    return RowName(.typed, id)
  }

  /// Returns the id of the set from the id of a case's row.
  public static func set(of rowID: [UInt8]) -> [UInt8] {
    Array(rowID.dropFirst(prefix.count).prefix(idBytes))
  }

  /// Splits the ids of files that follow each other without separators.
  public static func files(in bytes: [UInt8]) -> [FileID] {
    stride(from: 0, to: bytes.count, by: FileID.byteCount).compactMap {
      FileID(Array(bytes[$0...].prefix(FileID.byteCount)))
    }
  }
}
