import Base

/// Limits of an object (docs/formats/object.md). Only owners and masters need them.
public enum ObjectLimits {
  public static let files = 512
  public static let saltBytes = 16
  /// The length of a token, and of a row's id.
  public static let tokenBytes = 16
}

/// Limits of rows (docs/formats/rows.md).
public enum RowLimits {
  /// All rows of one commit, encoded. With an object they may have half of it.
  public static let commitBytes = 560 << 10
  /// The sealed part of a list.
  public static let listBytes = 513 << 10
  /// The sealed part of any other row.
  public static let sealedBytes = 65 << 10
  /// The sealed labels of all files of an object, because its record must fit a message.
  public static let fileLabelBytes = 544 << 10
  /// The patients that a study may have had.
  public static let consents = 16
  /// The names of one `Lookup`.
  public static let lookupNames = 4000
  /// The targets of one call that changes rows.
  public static let targets = 1000
}

/// A frame of a file of an object. Both numbers count from 0.
public struct PictureIndex: Hashable, Sendable, Comparable {
  public let file: UInt32
  public let frame: UInt32

  public init(file: UInt32, frame: UInt32) {
    self.file = file
    self.frame = frame
  }

  public static func < (left: Self, right: Self) -> Bool {
    (left.file, left.frame) < (right.file, right.frame)
  }
}

extension SearchablePicture {
  public var index: PictureIndex { PictureIndex(file: file, frame: frame) }
}

extension ObjectFile {
  /// The file has expired or is erased, so it cannot be restored.
  public var isGone: Bool { fileID.isEmpty }
}

extension ObjectRecord {
  /// Changes with each re-coding. A re-coding names the revision that it replaces.
  public var revision: [UInt8] {
    let codes = pictures.map {
      SearchablePicture(code: $0.code, sealedEmbedding: $0.embeddingMark, encoder: $0.encoder)
    }
    return sha256(ObjectRecord(pictures: codes).encoded())
  }

  /// 16 bytes that cover what masters can read of an upload, except its pictures
  /// (docs/formats/object.md). The record must name all its files.
  public var uploadDigest: [UInt8] {
    var readable = ObjectRecord(lastMac: lastMac, partBytes: partBytes)
    readable.files = files.map {
      ObjectFile(fileID: $0.fileID, instanceToken: $0.instanceToken, salt: $0.salt)
    }
    readable.tokens = tokens.filter { !$0.isEmpty }
    readable.rejected = Set(rejected).filter { !$0.isEmpty }
      .sorted { $0.lexicographicallyPrecedes($1) }
    return Array(sha256(readable.encoded()).prefix(16))
  }

  /// The models that made codes and embeddings. An owner codes all pictures of an object alike.
  public var coding: Coding {
    guard let picture = pictures.first, let code = picture.code else { return Coding() }
    return Coding(codeSpace: code.codeSpace, model: code.model, encoder: picture.encoder)
  }

  /// Lists of files are in the order of these bytes.
  public func listPosition(ofFile number: UInt32) -> [UInt8] {
    objectID + [number >> 8, number].map { UInt8(truncatingIfNeeded: $0) }
  }
}

/// Names a row of a site.
public struct RowName: Hashable, Sendable, CustomStringConvertible {
  public let kind: RowKind
  public let id: [UInt8]

  public init(_ kind: RowKind, _ id: [UInt8]) {
    self.kind = kind
    self.id = id
  }

  public var description: String {
    let kinds = ["row", "consent", "study", "series", "object", "labels of", "list", "setting"]
    return "\(kinds.dropFirst(Int(kind.rawValue)).first ?? "row") \(Array(id.prefix(16)).hex)"
  }
}

extension SealedRow {
  public var name: RowName { RowName(kind, id) }
}

extension [SearchablePicture] {
  /// The picture whose code has the lowest Hamming distance.
  ///
  /// - Parameter codes: one code under each version of K_IDX.
  public func nearest(to codes: [MaskedCode]) -> SearchablePicture? {
    let distances: [Int] = map { picture in
      guard let code = picture.code,
        let own = codes.first(where: { $0.indexKeyVersion == code.indexKeyVersion })
      else { return .max }
      return (code.code ^ own.code).nonzeroBitCount
    }
    return indices.min { distances[$0] < distances[$1] }.map { self[$0] }
  }
}

extension SearchablePicture {
  public static let embeddingMarkBytes = 4

  /// The end of the embedding's MAC. The masters' state has it in place of the embedding.
  public var embeddingMark: [UInt8] { sealedEmbedding.suffix(Self.embeddingMarkBytes) }
}
