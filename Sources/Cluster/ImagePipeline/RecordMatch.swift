import Base
import DeepHash
import Enrollment
import ImageCipher
import Keys
import Messages
import PictureReading
import Similarity

/// Whether a record describes the picture in its file. Only users can check this, because masters
/// see neither. Later cases are worse.
public enum RecordMatch: Comparable, Sendable {
  case matches
  /// The reader has crashed or run out of time. That depends on the machine, so it proves nothing.
  case unreadable
  /// A code names a model that this daemon lacks, and none of its own models gives that code. The
  /// owner may be ahead, or may lie.
  case unconfirmedCode
  /// The model that a code names gives the picture another one.
  case otherCode
  /// The appearance or the embedding belongs to another picture.
  case otherPicture

  public var isFalse: Bool { self >= .otherCode }

  /// What a reader must find out about the record's file. Nil if there is nothing to check.
  public static func job(for record: ImageRecord, models: ModelSet) -> ReadJob? {
    guard !record.pictures.isEmpty else { return nil }
    return ReadJob(.listed, frames: record.pictures.map(\.frame), models: models.judges(of: record))
  }

  public init(_ record: ImageRecord, _ reading: Reading, models: ModelSet, keys: KeyRing)
    throws(PipelineError)
  {
    self = .matches
    switch reading.failure {
    case .crashed, .tooSlow:
      self = .unreadable
      return
    default: break
    }
    guard let id = ImageID(record.storedID) else { return }
    let (opener, versions) = (DescriptorOpener(keys), models.judges(of: record).map(\.version))
    for picture in record.pictures {
      guard let found = reading.pictures.first(where: { $0.frame == picture.frame })?.descriptions,
        let actual = found.first,
        let plain = try? PlainPicture(picture, in: id, of: record.collectionName, opener: opener),
        plain.coded.allSatisfy({ $0.looks(like: actual.descriptor) })
      else {
        self = .otherPicture
        return
      }
      for code in picture.codes {
        let judges = models.judges(of: code)
        guard let first = judges.first else { continue }
        let claimed = try CodeMasker(codeSpace: code.codeSpace, keys: keys).plain(code)
        let isConfirmed = zip(versions, found).contains { version, own in
          // Another processor may round an output near 0 to the other side.
          judges.contains { $0.version == version }
            && (claimed ^ own.code.bits).nonzeroBitCount <= own.code.length / 8
        }
        if isConfirmed { continue }
        self = max(self, first.origin == code.origin ? .otherCode : .unconfirmedCode)
      }
    }
  }
}

extension CodedPicture {
  fileprivate func looks(like actual: Descriptor) -> Bool {
    guard let claimed = Descriptor(bytes: text) else { return false }
    let distance = claimed.withoutContent.distance(to: actual.withoutContent)
    return Similarity.Likeness(distance: distance) == .samePicture
  }
}

extension ModelSet {
  /// The model that a code names, or else all that are comparable with it. None if this daemon does
  /// not search the code's space.
  fileprivate func judges(of code: MaskedCode) -> [HashModel] {
    guard searchedSpaces.contains(code.codeSpace) else { return [] }
    let comparable = all.filter { $0.codeSpace == code.codeSpace && $0.codeBits == Int(code.bits) }
    return comparable.first { $0.origin == code.origin }.map { [$0] } ?? comparable
  }

  /// The current model, then the other judges of the record's codes.
  fileprivate func judges(of record: ImageRecord) -> [HashModel] {
    var seen: Set<String> = []
    return ([current] + record.pictures.flatMap(\.codes).flatMap { judges(of: $0) }).filter {
      seen.insert($0.version).inserted
    }
  }

  /// Differs between two sets that may judge a record differently.
  public var judgingMark: [UInt8] {
    Array((searchedSpaces + Set(all.map(\.version)).sorted()).joined(separator: " ").utf8)
  }

  /// Whether a search can find the record by a code whose model is missing here.
  public func lacksModel(of record: ImageRecord) -> Bool {
    record.pictures.flatMap(\.codes).contains { code in
      judges(of: code).contains { $0.origin != code.origin }
    }
  }
}
