import Base

/// Limits of an object (docs/formats/object.md). Only owners and masters need them.
public enum ObjectLimits {
  public static let files = 512
  public static let saltBytes = 16
  /// The length in bytes of a row's id, and of a token: a keyed hash by which masters find objects
  /// without learning the hashed value.
  public static let tokenBytes = 16
}

/// Limits of rows (docs/formats/rows.md).
public enum RowLimits {
  /// The size limit, in bytes, for all encoded rows that the masters commit together. If the same
  /// commit also stores an object, the rows may have only half of this size.
  public static let commitBytes = 560 << 10
  /// The size limit, in bytes, for the encrypted content of a row that holds a person's saved list
  /// of cases.
  public static let listBytes = 513 << 10
  /// The size limit, in bytes, for the encrypted content of a row that holds labels or a setting.
  public static let sealedBytes = 65 << 10
  /// The size limit, in bytes, for all rows of labels that are set on the individual files of one
  /// object, together. The object's record is sent with these rows, and must fit one RPC message.
  public static let fileLabelBytes = 544 << 10
  /// The most rows that can decide whether one study may be shared. Such a row records a patient's
  /// consent or objection under one Patient ID. A study has one for each Patient ID that it has
  /// had, so that an objection under a former id still applies.
  public static let consents = 16
  /// The most tokens of one typed row.
  public static let tokens = 256
  /// The size limit, in bytes, for all typed rows that are attached to one patient, study or
  /// series. Each record below it is sent with them.
  public static let attachedBytes = 24 << 10
  /// The most file ids and keyed hashes that a daemon may send in one call of the RPC `Lookup`,
  /// which asks the masters what they have stored under them.
  public static let lookupNames = 4000
  /// The most patients, studies, series or files that one RPC call may name, for instance to label,
  /// remove or list them.
  public static let targets = 1000
}

/// The position of a picture in an object: the numbers of its file and its frame, both counted from
/// 0.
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
  /// Whether the file is deleted for good: it was erased, or the time in which its removal could be
  /// undone has passed. The object's record then keeps an entry for it with an empty `fileID`.
  public var isGone: Bool { fileID.isEmpty }
}

extension ObjectRecord {
  /// A SHA-256 that identifies the present hash codes, encoder ids and embeddings of the object's
  /// pictures. An owner that wants to replace these values sends the revision that it has read.
  /// Masters make the change only if the revision is still the same, so that no newer values are
  /// overwritten.
  public var revision: [UInt8] {
    let codes = pictures.map {
      SearchablePicture(code: $0.code, sealedEmbedding: $0.embeddingMark, encoder: $0.encoder)
    }
    return sha256(ObjectRecord(pictures: codes).encoded())
  }

  /// A 16-byte digest by which a site detects that masters have changed an object's record after
  /// its upload. The owner stores it in the record's sealed summary (docs/formats/object.md).
  ///
  /// It covers the unencrypted fields: the ids, salts and keyed hashes of the files, and the
  /// lengths and the last MAC of the object. It does not cover the pictures. The result is
  /// comparable only while the record still has the ids of all its files.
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

  /// The models that made the object's hash codes and embeddings. An owner uses the same models for
  /// all pictures of an object.
  public var coding: Coding {
    guard let picture = pictures.first, let code = picture.code else { return Coding() }
    return Coding(codeSpace: code.codeSpace, model: code.model, encoder: picture.encoder)
  }

  /// Returns the sort key in listings of the object's file with this number: the object's id,
  /// followed by the number in two bytes, big-endian.
  public func listPosition(ofFile number: UInt32) -> [UInt8] {
    objectID + [number >> 8, number].map { UInt8(truncatingIfNeeded: $0) }
  }
}

/// The kind and the id of a row, which identify it within its site.
public struct RowName: Hashable, Sendable, CustomStringConvertible {
  public let kind: RowKind
  public let id: [UInt8]

  public init(_ kind: RowKind, _ id: [UInt8]) {
    self.kind = kind
    self.id = id
  }

  public var description: String {
    let kinds = [
      "row", "consent", "study", "series", "object", "labels of", "list", "setting", "value",
    ]
    return "\(kinds.dropFirst(Int(kind.rawValue)).first ?? "row") \(Array(id.prefix(16)).hex)"
  }
}

extension SealedRow {
  public var name: RowName { RowName(kind, id) }
}

extension [SearchablePicture] {
  /// Returns the picture whose hash code has the lowest Hamming distance to the query's code, or
  /// nil if there are no pictures.
  ///
  /// - Parameter codes: the query's hash code, once for each version of the key with which stored
  ///   codes are masked. Each picture is compared with the code of its own version.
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

  /// The last four bytes of the picture's encrypted embedding, which belong to its MAC and so
  /// identify it. The masters' database keeps only these bytes; the whole embedding is in the
  /// journal.
  public var embeddingMark: [UInt8] {
    // The overload of `suffix` that returns an array would visit every byte.
    let mark: ArraySlice<UInt8> = sealedEmbedding.suffix(Self.embeddingMarkBytes)
    return Array(mark)
  }
}

extension ObjectID {
  private static let formMark = Array("form1".utf8)
  /// The place of the mark. The first bytes order the objects. The last ones must stay random,
  /// because they spread objects over the parts of a check and the tables in PostgreSQL.
  private static let formMarkPlace = 8..<13

  /// Whether the id says that no file of the object has an outdated pseudonymised form. Masters
  /// cannot read forms, and let an owner replace only an object without this mark to renew them
  /// (docs/formats/pseudonym.md#forms-of-the-first-release).
  public var hasFormMark: Bool { bytes[Self.formMarkPlace].elementsEqual(Self.formMark) }

  /// The id with the mark.
  public var withFormMark: ObjectID {
    var marked = bytes
    marked.replaceSubrange(Self.formMarkPlace, with: Self.formMark)
    return ObjectID(marking: marked)
  }
}
