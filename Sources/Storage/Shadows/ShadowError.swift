import Base

/// Why a secret could not be split, restored or repaired.
public enum ShadowError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The scheme does not support these values of r and s.
  case impossibleThreshold(threshold: Int, shadowCount: Int)
  /// The secret exceeds the limit of the scheme, or a header claims that it does.
  case secretTooLarge(byteCount: UInt64, maximum: Int)
  /// `have` counts different indices only.
  case notEnoughShadows(have: Int, need: Int)
  /// The tag of the bytes is not the recorded one.
  case corruptShadow(index: Int)
  /// No tag is recorded for this index, so the bytes cannot be verified.
  case missingTag(index: Int)
  /// The bytes do not have the format of a shadow.
  case malformedShadow(MalformedShadow)
  /// The shadows belong to different images, epochs or lengths.
  case inconsistentShadows(index: Int)
  /// The shadows have their recorded tags, but no split can have made them: the tags were recorded
  /// for invented shadows.
  case contradictoryShadows
  /// No shadow has this index.
  case indexOutOfRange(Int)
  /// A file with the secret, a shadow or intermediate bytes cannot be read or written.
  case storageFailed(DiskError)
  /// Such a file is too short.
  case storageEnded(offset: Int)

  public var description: String {
    switch self {
    case .impossibleThreshold(let threshold, let shadowCount):
      "no sharing has threshold \(threshold) of \(shadowCount) shadows"
    case .secretTooLarge(let byteCount, let maximum):
      "a secret of \(byteCount) bytes exceeds the limit of \(maximum)"
    case .notEnoughShadows(let have, let need):
      "\(have) shadows are too few: \(need) are needed"
    case .corruptShadow(let index):
      "shadow \(index) does not have the recorded tag"
    case .missingTag(let index):
      "no tag is recorded for shadow \(index)"
    case .malformedShadow(let reason):
      "not a shadow: \(reason)"
    case .inconsistentShadows(let index):
      "shadow \(index) belongs to another image, epoch or length than the first"
    case .contradictoryShadows:
      "the shadows contradict each other although each has its recorded tag"
    case .indexOutOfRange(let index):
      "shadow indices are 1 to 255, not \(index)"
    case .storageFailed(let error): "\(error)"
    case .storageEnded(let offset): "the file ends at byte \(offset) and must have more bytes"
    }
  }
}

/// Why the bytes are not a shadow.
public enum MalformedShadow: Error, Equatable, Sendable, CustomStringConvertible {
  case truncatedHeader(byteCount: Int)
  case unknownFormat
  case unsupportedVersion(UInt8)
  case unsupportedBlockOrder(UInt8)
  case reservedByteInUse(UInt8)
  case indexZero
  case wrongBodyLength(byteCount: Int, expected: Int)

  public var description: String {
    switch self {
    case .truncatedHeader(let byteCount): "\(byteCount) bytes are fewer than a header has"
    case .unknownFormat: "the format mark is unknown"
    case .unsupportedVersion(let version): "format version \(version) is not supported"
    case .unsupportedBlockOrder(let order): "blocks of order \(order) are not supported"
    case .reservedByteInUse(let value): "the reserved byte is \(value), not 0"
    case .indexZero: "the index is 0"
    case .wrongBodyLength(let byteCount, let expected):
      "the body has \(byteCount) bytes instead of \(expected)"
    }
  }
}
